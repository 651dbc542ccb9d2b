"""A module for each command. Only that of the requested command is imported."""
