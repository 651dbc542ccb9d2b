"""Tests of `torture_machine`."""
