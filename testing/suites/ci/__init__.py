"""Tests of the programs that choose and run the other tests."""
