"""Programs that use the library, as processes. `make release` runs them with the light install alone."""
