"""Random walks through systems that are too large to explore."""
