"""An HTTP/2 server in the style of h11: a protocol object without I/O, and a thin asyncio transport.

Read `protocol` first, which turns received bytes into events, and responses into bytes to send. `transport` connects
the protocol to a socket and to the request handlers. `budgets` limits what hostile clients can consume. The package is
independent of etcd, gRPC and Raft, and imports none of our other packages.
"""
