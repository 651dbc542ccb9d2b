"""The merging search (mode "merging"): states that look the same to the properties are explored as one."""
