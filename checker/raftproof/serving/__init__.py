"""Run our own servers, and test them under faults."""
