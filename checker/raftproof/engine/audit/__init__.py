"""Checks of the model itself: hidden state, a false symmetry, unused inputs, unbounded networks."""
