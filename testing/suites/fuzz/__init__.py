"""Runs the targets of testing/fuzz."""
