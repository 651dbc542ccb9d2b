"""The protobuf messages of the API. `make proto` generates the modules from the .proto files.

Read `rpc.proto` first.
"""
