"""The benchmarks that start the built binary, and often its peers.

Each is a module with two functions. `add_arguments(parser)` is optional. `main(options, directory, running)` gets a
temporary folder, and an `ExitStack` for the processes that it starts.
"""
