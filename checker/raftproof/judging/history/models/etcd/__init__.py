"""A model of etcd: keys with JSON values, revisions and transactions. Read `model` first.

`raftspec.keyvalue` defines put, get, delete and compare-and-set. This package adds the numbers that etcd counts (see
"Revisions", "Key-Value pair" and "Transaction" in the documentation of its API). docs/reference/histories.md defines
the formats of all requests and results.

- `messages` defines these formats as types, `store` executes a request, and `model` compares its result.
- `facts` reads from the responses what each key held at which revisions, and `record_spans` combines those facts.
- From these, `anomalies` finds most violations without a search, and `hints` tells the search which of the writes that
  timed out could have created a revision.
- `leases` works out how often each lease id may have lived, and adds the expiries of leases to a history.
  `lease_anomalies` finds the plain misuse of a lease without a search.

A lease lives from its grant until its revocation or expiry, either of which deletes all its keys in one revision. A put
with the lease and its revocation succeed only while it lives, and a grant of its id only while it does not. A grant of
the id 0 asks etcd to choose an id, and has no effect here.

A lease may expire at any time. An accepted history's report lists the expiries that it assumed, and so does
`details.expiries` in JSON. In etcd's robustness reports, only a watch can show an expiry.

An id is assumed to be a lease from before the history if no `grant` asks for it, or if the history has an initial store
and uses the id before a grant of it has succeeded.
"""

from raftproof.judging.history.models.etcd.model import Changes, Etcd

__all__ = ["Changes", "Etcd"]
