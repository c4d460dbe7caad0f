"""The programs behind `.ci/run` and `.ci/full`. Both run in the copy of the checkout that `.ci/in-copy` makes.

gate      the steps of `.ci/run`, which reuses the results of what has passed with the same inputs
full      the steps of `.ci/full`, and their choice within a time limit
run       `Run`: runs steps, and prints their summary
commits   names the commit of a result, and says how old it is
passes    the gate's record of earlier passes, in the cache folder
record    the full run's record of each step's last result, in the cache folder
rust      the Rust tests and their data
features  compares the cargo features of the release with those of the tested builds
"""
