"""Runs the hostile clients of testing/chaos."""
