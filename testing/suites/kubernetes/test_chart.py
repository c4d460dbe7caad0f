"""Whether the API server accepts what the chart renders. This starts no pods."""

import pytest

from testing.harness import processes
from testing.harness.kubernetes import CHART, VALUES, Release


@pytest.mark.parametrize("example", VALUES.values(), ids=list(VALUES))
def test_api_server_accepts_the_objects_as_restricted(example, tmp_path):
    with Release(tmp_path, {}) as release:
        # The cluster does not know the kind ServiceMonitor.
        flags = "-n", release.namespace, "-f", example, "--set", "edge.drain=0,serviceMonitor.enabled=false"
        objects = processes.run(["helm", "template", "tributary", CHART, "--is-upgrade", *flags]).stdout
        release.kubectl("create", "--dry-run=server", "--warnings-as-errors", "-f-", input=objects)
