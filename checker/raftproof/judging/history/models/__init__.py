"""Sequential models of stores, against which histories are judged.

Read `base` first, which defines `Model`. The simplest models are in `registers`.
"""
