"""Readers for the file formats of histories."""
