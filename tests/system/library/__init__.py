"""Programs that use the library, as processes. `make library` runs them with the light install alone."""
