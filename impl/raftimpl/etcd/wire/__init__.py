"""The wire protocols of the client port: gRPC, HTTP, JSON and TLS."""
