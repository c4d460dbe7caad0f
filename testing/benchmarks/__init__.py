"""Benchmarks, which print Markdown. `python -m testing.benchmarks` lists them, and README.md explains their figures.

Each benchmark is a module with two functions. `add_arguments(parser)` is optional. `main(options, directory, running)`
gets a temporary folder, and an `ExitStack` for the processes that it starts.
"""
