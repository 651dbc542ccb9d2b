"""Raft as a model for the checker: the implementation wrapped as a `System`, with its properties and mutants.

Read `process` first, which runs one server, and then `system`, which joins the servers and records their history.

- The parts of a server: its `state_machine`, the `requests` that it must refuse, and the arithmetic of `membership`.
- The rest of the model: `bounds` limits its size, `symmetry` permutes the servers, `term_by_term` adapts the model to
  the search that explores one term at a time, and `notation` formats states and steps.
- `properties`: the invariants, the refinement of the specification, and reachability. They read states through
  `property_views`. `liveness` has the properties that start their own runs, and `property_selection` finds properties
  by name.
- Variants of the core's rules: `mutants` contains known bugs, and `rules_loader` loads your own. Every module gets them
  as a `raftimpl.description.Description`, named `design`. `kept_fields` chooses the own fields that
  a search keeps apart, and `interchangeable` finds the servers that a variant treats alike.
- `stages` takes a check from its bounds to its verdict. Its callers are the `suite` of small explorations with its
  `coverage`, `mutant_checks`, and the table of `fault_tolerance`. `longer_runs` tells which findings exceed the
  user's bounds.
- Single runs: `macro_steps` takes whole elections and writes. The `walker` chooses them at random, and `random_runs`
  repeats and shrinks its walks. For `simulate`, `walk_runner` takes single events at the rates in `walk_setup`.
"""

import lazy_loader

# `__init__.pyi` lists the exported names, each of which is imported on first use.
__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
