"""Waiting for a condition instead of sleeping."""

import time

# Only a failing test waits this long, so the value is generous enough for a slow and busy machine.
DEADLINE_SECONDS = 120


def eventually(probe, seconds=DEADLINE_SECONDS, every=0.2):
    """Calls `probe` until it returns a true value, and returns that value.

    False, None, 0 and an empty collection all mean "not yet", and so does a failed assertion in `probe`.
    """
    deadline = time.monotonic() + seconds
    while True:
        try:
            if last := probe():
                return last
        except AssertionError as unmet:
            last = unmet
        if time.monotonic() > deadline:
            raise AssertionError(f"the condition did not hold within {seconds} s; the last result was: {last}")
        time.sleep(every)
