"""Injects panics into the tasks of real nodes."""
