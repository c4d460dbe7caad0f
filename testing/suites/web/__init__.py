"""The checks and browser tests of the web UI."""
