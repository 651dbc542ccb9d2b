"""All API services except Watch, independent of the wire protocol. Read `kv` first.

To add an RPC, declare it in `proto/rpc.proto`, run `make proto`, and add a method to the service's class, named after
the RPC in snake case. A new service must also be listed in `api.ApiServer`.
"""
