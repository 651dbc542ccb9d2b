"""Traces that etcd's raft library records."""
