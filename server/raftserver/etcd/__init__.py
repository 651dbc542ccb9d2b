"""The key-value server with etcd's v3 API. Read `server.process` first, which puts the parts together.

`store` is the deterministic state machine, and `server` replicates it with a node. `api_server` serves it to clients,
from a backend (`backend_interface`) that is either such a node or a standalone store. gRPC runs on top of `http2`.

A request arrives in `wire`, as gRPC or as JSON. Both protocols call the same `api_methods.ApiMethod`, whose handler is
in `services` or `watch`. The handler converts the message (`protobuf_conversion`) and calls the backend. All of this
runs on the server's event loop, so large requests are processed in slices (`fairness`). `metrics` exports Prometheus
metrics, and `health_checks` answers load balancers.
"""
