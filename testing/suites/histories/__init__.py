"""Runs many more of the store's random histories than `make test` does."""
