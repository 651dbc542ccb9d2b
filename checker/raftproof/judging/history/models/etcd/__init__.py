"""A model of etcd: keys with JSON values, revisions and transactions. Read `model` first.

`raftspec.keyvalue` defines put, get, delete and compare-and-set. This package adds the numbers that etcd counts (see
"Revisions", "Key-Value pair" and "Transaction" in the documentation of its API). docs/reference/histories.md defines
the formats of all requests and results.

- `messages` defines these formats as types, `store` executes a request, and `model` compares its result.
- `facts` reads from the responses what each key held at which revisions, and `record_spans` combines those facts.
- From these, `anomalies` finds most violations without a search, and `hints` tells the search which of the writes that
  timed out could have created a revision.
- `leases` adds the expiries of leases to a history.
"""

from raftproof.judging.history.models.etcd.model import Changes, Etcd

__all__ = ["Changes", "Etcd"]
