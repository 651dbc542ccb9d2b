"""Report what the suite did not cover, so that a reader can tell how much the verdict means.

Read `inputs` first: it finds the kinds of input that were never sent. The other modules measure code coverage:

- `recording` makes each adapter process record which of its code runs.
- `measurement` gets those records as LCOV, from the user's command or from `python`. Only `go` has another format.
- `lcov` parses LCOV, and `lcov_functions` assigns its lines to functions, with the help of `source_text`.
- `library_files` leaves out generated code, the kit and the adapter.
- `uncovered_code` finds the functions and branches that never ran.
"""
