"""`raftproof prove quorum`, and the code that reads a real cluster from the output of etcdctl and kubectl.

Read `command` first. `server_options` reads the files that the options name, `etcdctl_formats` and
`member_and_node_lists` parse them, and `inventory` matches etcd's members to Kubernetes' nodes.
"""
