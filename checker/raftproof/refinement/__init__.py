"""Explains a step of a server by actions of the specification: a step of the implementation, or one in a trace."""
