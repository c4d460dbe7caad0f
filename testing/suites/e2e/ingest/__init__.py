"""What a node accepts, what it refuses, and what survives a crash."""
