"""Test clusters of complete servers under faults."""
