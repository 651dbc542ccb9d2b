"""Test runs that are written in Python, and react to what the cluster does. Random tapes are in `tapes`.

Read `macro_steps` first: it defines the steps that these runs are made of, such as "elect 2 with the vote of 3".

- `scripted`: the public class with which you can write your own scripts.
- `figure_8`, `membership` and `pending_writes`: one script for each classic bug.
- `exact_order`: short scripts for bugs that need an exact order of events.
- `deposed_leaders`: each way in which a leader can hear of its successor.
- `short_reigns`: random successions of leaders among five servers.
"""
