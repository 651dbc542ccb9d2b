"""The wire protocols of the client port: gRPC, HTTP and JSON.

Read `connections` first, which accepts the clients. A gRPC request then goes to `grpc_calls`, and any other request to
`http_server`. `gateway` and `json_codec` offer the API as JSON, and `browser_protection` refuses requests from foreign
web pages.
"""
