"""Each target runs under libFuzzer for a while. Its corpus is kept in the cache folder, and grows from run to run."""

import os
from pathlib import Path

import pytest

from testing.harness import ROOT, processes

pytestmark = pytest.mark.needs("fuzz")

TARGETS = sorted(file.stem for file in (ROOT / "testing/fuzz/targets").glob("*.rs"))


@pytest.fixture
def programs():
    return Path(os.environ["TRIBUTARY_FUZZ_DIR"])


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
