"""The service Watch.

Each call (`service`) has a `stream` with any number of watches. A watch is in one of two places. If it is up to date,
it is in the `hub`, which reads each new revision once for all watches. If it is behind, it is in its stream, which
reads the missed events from the store's history. Both find the watches of a key with an `index`.
"""
