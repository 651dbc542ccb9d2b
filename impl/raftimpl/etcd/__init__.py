"""etcd's v3 API, for a `backend`: a node of a cluster, or only a store. Read `api` first.

A request arrives in `wire`, as gRPC or as JSON. Both call the same `service.ApiMethod`, whose handler is in `services`
or `watch`. The handler converts the message (`conversion`) and calls the backend. All of this runs on the event loop of
the server, so large requests are divided into slices (`fairness`). `metrics` has the statistics for Prometheus.
"""
