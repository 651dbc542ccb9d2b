"""The reports of the commands that run, test and repair servers. Each module is named after its command.

Read `torture` first.
"""
