"""Hand-written test runs, or scripts. Random runs are in `raftproof.judging.adapter.tapes`.

Read `macro_steps` first: it defines the steps that scripts are made of, such as "elect 2 with the vote of 3".

- `scripted`: the public class with which you can write your own scripts.
- `figure_8`, `membership`, `pending_writes` and `stale_responses`: one script for each classic bug.
- `exact_order`: short scripts for bugs that need an exact order of events.
"""
