"""Everything that tests or measures the built binary from outside. README.md explains how to run it."""
