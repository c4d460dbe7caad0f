import argparse
import gzip
import json
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from random import Random

from testing.benchmarks import root_causes
from testing.benchmarks.root_causes.faults import KINDS
from testing.benchmarks.root_causes.processes import measure
from testing.benchmarks.root_causes.simulation import simulate


def main():
    parser = argparse.ArgumentParser(description=root_causes.__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--real", type=int, default=0, help="how many of the 60 faults come from real processes")
    parser.add_argument("--out", type=Path, required=True)
    options = parser.parse_args()

    random = Random(options.seed)
    kinds = [kind for kind, count in KINDS.items() for _ in range(count)]
    # The real faults replace simulated ones at even distances, which keeps the mix of kinds.
    count = len(kinds) - options.real
    kinds = [kinds[number * len(kinds) // count] for number in range(count)]
    random.shuffle(kinds)
    scenarios = []
    for number, kind in enumerate(kinds):
        per_minute = 2 * 100 ** (number / max(1, count - 1))
        scenarios.append(simulate(Random(f"{options.seed}-{number}"), kind, per_minute))
    with ProcessPoolExecutor(2) as pool:
        scenarios += pool.map(measure, [f"{options.seed}-{number}" for number in range(count, count + options.real)])

    partial = options.out.with_name(options.out.name + ".partial")
    with gzip.open(partial, "wt") as file:
        for number, scenario in enumerate(scenarios):
            named = {"name": f"{options.seed}-{number:02}-{scenario['kind']}", **scenario}
            print(json.dumps(named, separators=(",", ":")), file=file)
    partial.replace(options.out)
    right = sum(scenario["plain_root"] == scenario["root"] for scenario in scenarios)
    print(f"The plain rule is right in {right} of {len(scenarios)} scenarios.")


if __name__ == "__main__":
    main()
