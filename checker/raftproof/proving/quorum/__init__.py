"""Quorums: theorems for every number of servers, custom quorum rules, and deployments in zones.

Read `overlaps` first.

- The model: `raftproof.quorum_rules` defines quorum systems and reads rules, and `overlaps` says which of their quorums
  must share a server. `formulas` turns a rule in n into a Z3 formula.
- Every size, by Z3: `theorems` about majorities, `size_rule_safety` for custom formulas, `smallest_cluster` for the
  smallest deployment.
- One deployment, by the exact `search`: `deployments` and `domain_hierarchy` describe it, `zone_survival` checks it,
  `change_plans` changes it, and `etcdctl` generates the commands for a plan. `smt_encoding` exports the search's
  answers.
"""
