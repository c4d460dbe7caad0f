"""Generates faults in random systems of services, and records their span metrics with the true root.

    python -m testing.benchmarks.root_causes --seed 1 --out faults.jsonl.gz

A simulated scenario depends only on the seed and its number. `--real` needs root and the CPU controller of cgroup v1.
"""
