"""The exact search (mode "exact"): every state, breadth first."""
