"""The service Watch."""
