"""Kills of an edge that forwards spans."""
