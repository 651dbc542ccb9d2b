"""The wire protocols of the client port: gRPC, HTTP and JSON."""
