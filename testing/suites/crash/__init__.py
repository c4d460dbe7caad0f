"""Many rounds of kill -9 under load."""
