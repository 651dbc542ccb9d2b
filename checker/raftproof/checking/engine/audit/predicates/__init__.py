"""Finds the tests in a user's predicate that can never succeed, such as `phase == "Done"`. Read `mistakes` first.

No search can find this mistake, because an invariant that looks for the wrong class or name simply holds. So the
predicate is executed once on descriptions of its arguments, instead of real ones (abstract interpretation).

- `places`: the descriptions, such as "any value of state.phase". They answer the `questions` that a predicate asks.
- `observed_places`: such descriptions for a model without declared types, from the values of its search.
- `values`: everything else that a variable of the predicate may hold.
- `bytecode`: executes a function on such values. It needs no source code.
- `calls`, `comparisons`: what calls and comparisons do with such values.
- `mentions`: finds out whether a model's code refers to a value that its search has never produced.

Whatever the interpreter does not understand is unknown, and a test of an unknown value is never a mistake.
"""
