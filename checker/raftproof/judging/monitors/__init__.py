"""Judge the steps of a cluster's servers, whether they come from a trace file or from an adapter.

Read `validator` first. For each step, a *state tracker* computes the server's next state, and then the *monitors* in
`catalogue` check the step. All of them share the `cluster_state`, and report deviations to its `deviation_log`.

There are two state trackers. `reported_states` believes the servers, and `specification` asks two questions:

1. Can the received message arrive? See `deliveries` and `network`.
2. Do actions of the specification explain the step? See `action_matching`, `observed_step` and
   `raftproof.oracle`. Special cases are in `pending_writes`, `late_messages`, `voters` and `missing_servers`.
   `divergences` follows a state that stays wrong after a deviation.

The monitors ask whether the safety properties still hold: see `safety`, `linearizable_reads` and `read_quorums`.
A design changes the `contract`, which `omitted_features` and `client_view` help to check.

The monitors accept these steps, although Figure 2 does not have them:

- A leader restarts without its last entries, if they belong to its term and it has committed none of them. This is the
  action LoseEntries.
- A `start`, or a step that neither receives nor sends, advances the term by one, as after a crash between the writes of
  term and vote. The proof succeeds with `skip-terms`.
- A follower acts on only a part of its leader's request, by choice or because it crashes, which is an `other` step that
  sends nothing. Storing the first entries equals handling a shorter request. Deleting conflicting entries from the end
  keeps all that the complete step would keep.
- A follower stores requests that it has held back, once the entries before them arrive. This equals a longer request.
- A leader enters or leaves joint consensus before it has committed an entry of its term: see `voters.is_joint_step`.
- A candidate wins, and crashes while it writes its first entries. The step does not show the deciding vote, so every
  vote sent to the candidate counts.
- A candidate that has timed out reports the role `pre-candidate`, and still wins its term, unless it has restarted,
  heard the term's leader or changed its log. A pre-vote changes neither term nor vote.
- A follower acknowledges a snapshot of entries that it has, without raising its commit index. This equals an empty
  AppendEntries with a lower commit index.
- A leader changes only learners, at any time. Such an entry changes no quorum, so it is an ordinary entry, and hides no
  pending change.
- A candidate that is no voter does not vote for itself, and may vote for another. The proof succeeds for such a
  Timeout, if the candidate does not count itself.

The designs in docs/reference/adapter-protocol.md rest on these arguments. Fetching, late messages and relayed reads
consist of the specification's own actions: a Fetch is an empty AppendEntries with its acknowledgement. A later first
term is covered by the proof without `skip-terms`. For a truncation without entries, and for a candidate that stays one
through a restart, a test changes the specification, and Z3 proves that the invariant still holds. A server that resumes
a campaign after it has followed the winner cannot win, because a quorum has voted for the winner and its own members
are unchanged.
"""
