"""The language of quorum rules, which the model checker evaluates and the prover reasons about. It does not load Z3.

Read `rule_text` first.

- Formulas in n, the number of servers: `rule_text` reads one, after `rule_fractions` has rewritten its fractions as
  integers. `sizes` calls such a formula, or a user's function.
- Expressions over named servers: `systems` defines quorum systems, and `system_text` reads them.
- `custom_quorums` makes a subclass of `Raft` that uses rules of either kind.
"""
