"""The table of requirements with which a benchmark ends."""

import math

from testing.benchmarks.common import print_head, print_row


class Verdicts:
    def __init__(self):
        self.rows = []

    def add(self, requirement, measured, required, holds):
        self.rows.append((requirement, measured, required, holds))

    def add_limit(self, requirement, ours, limit, unit="ms"):
        self.add(requirement, f"{ours:,.0f} {unit}", f"at most {limit:,.0f} {unit}", ours <= limit)

    def add_comparison(self, requirement, ours, theirs, peer, share=1, unit="ms"):
        """Tributary may take a share of what a peer takes. A peer without a result proves nothing."""
        required = f"at most {share * theirs:,.0f} {unit}: {'' if share == 1 else f'{share:.0%} of '}{peer}"
        self.add(requirement, f"{ours:,.0f} {unit}", required, ours <= share * theirs < math.inf)

    def print(self):
        """Returns whether all requirements hold."""
        print_head("requirement", "measured", "required", "verdict")
        for *cells, holds in self.rows:
            print_row(*cells, "holds" if holds else "**FAILS**")
        return all(holds for *_, holds in self.rows)
