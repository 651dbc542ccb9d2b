"""The covering search (mode "covering"): only states with maximal networks."""
