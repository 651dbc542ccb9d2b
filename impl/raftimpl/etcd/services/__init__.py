"""The services of the API, except Watch, independent of the wire protocol.

To add a call, declare it in `proto/rpc.proto`, run `make proto`, and give the service's class a method with its name in
snake case. A new service must also be listed in `api.ApiServer`.
"""
