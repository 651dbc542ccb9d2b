"""etcd's v3 API, served from a `backend` that is either a cluster node or a standalone store. Read `api` first.

A request arrives in `wire`, as gRPC or as JSON. Both protocols call the same `service.ApiMethod`, whose handler is in
`services` or `watch`. The handler converts the message (`conversion`) and calls the backend. All of this runs on the
server's event loop, so large requests are processed in slices (`fairness`). `metrics` exports Prometheus metrics.
"""
