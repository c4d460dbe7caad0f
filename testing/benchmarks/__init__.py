"""Benchmarks, which print Markdown. `python -m testing.benchmarks` lists them, and README.md explains their figures."""
