"""One folder for each suite. A folder's name is the pytest marker of its tests."""
