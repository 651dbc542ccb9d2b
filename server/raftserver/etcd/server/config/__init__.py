"""The options and limits of a server.

Read `options` first. `etcd_options` accepts the other ways in which etcd can be configured.
"""
