"""Connections between servers."""
