"""One node as a process: the first steps, configuration, logs, start and stop."""
