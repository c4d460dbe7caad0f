"""Each target runs under libFuzzer for a while. Its corpus is kept in the cache folder, and grows from run to run."""

import os
import re
from pathlib import Path

import pytest

from testing.harness import ROOT, processes, tools

TARGETS = sorted(file.stem for file in (ROOT / "testing/fuzz/targets").glob("*.rs"))
COVERAGE = "level=4", "inline-8bit-counters", "pc-table", "trace-compares"
RUSTFLAGS = "-Ccodegen-units=1 -Cpasses=sancov-module", *(f"-Cllvm-args=-sanitizer-coverage-{one}" for one in COVERAGE)


@pytest.fixture(scope="module")
def programs():
    """Builds the targets with coverage counters in their Rust and C code, and returns their folder."""
    tools.require("clang", "ccache")
    environment = os.environ | {"RUSTFLAGS": " ".join(RUSTFLAGS), "CC": "ccache clang"}
    environment["CFLAGS"] = "-fsanitize=fuzzer-no-link"
    environment.pop("ZSTD_SYS_USE_PKG_CONFIG", None)  # The system's zstd has no counters.
    # With an explicit target, the flags do not apply to build scripts.
    host = re.search(r"^host: (.*)", processes.run(["rustc", "-vV"]).stdout, re.M)[1]
    target = Path(os.environ["CARGO_TARGET_DIR"], "fuzz")
    arguments = "--profile", "fuzz", "-p", "tributary-fuzz", "--target", host, "--target-dir", target
    tools.cargo("build", *arguments, env=environment)
    return target / host / "fuzz"


@pytest.mark.parametrize("target", TARGETS)
def test_no_input_breaks_the_target(programs, target, seed, scale):
    cache = Path(os.environ["TRIBUTARY_CACHE"], "fuzz")
    corpus, failed = cache / target / "corpus", cache / target / "failed"
    for folder in (corpus, failed):
        folder.mkdir(parents=True, exist_ok=True)
    processes.run([programs / "seeds", cache / "seeds"])
    longest = 4096 if target == "decompressors" else 16384  # Longer inputs find less in the same time.
    options = f"-max_total_time={10 * scale} -max_len={longest} -seed={seed} -timeout=10 -rss_limit_mb=2048".split()
    command = [programs / target, *options, f"-artifact_prefix={failed}/", corpus, cache / "seeds" / target]
    done = processes.run(command, fails=None, timeout=None)
    print(*done.stderr.splitlines()[-40 if done.returncode else -2 :], sep="\n")
    assert done.returncode == 0, f"The input is in {failed}. To repeat it, run: {programs / target} FILE"
