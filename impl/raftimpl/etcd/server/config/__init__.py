"""The options and limits of a server."""
