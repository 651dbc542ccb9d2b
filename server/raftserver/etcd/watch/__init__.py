"""The Watch service, which streams the changes of keys to clients. Read `service` first.

Each Watch call (`service`) owns a `stream` with any number of watches. Watches that are up to date are served by the
`hub`, which reads each new revision once for all of them. A watch that has fallen behind is served by its stream, which
reads the missed events from the store's history. The hub and the streams use an `index` to find the watches on a key.
"""
