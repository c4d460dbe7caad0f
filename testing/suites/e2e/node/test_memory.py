"""The setting `memory`, and the metrics that say what holds the memory."""

from testing.harness import otlp
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually

MIB = 1 << 20


def test_budgets_follow_the_setting_and_consumers_account_for_the_resident_memory(tmp_path):
    with Server(tmp_path, config=quick(memory="2GiB")) as server:
        server.start()
        for service in range(50):
            otlp.send(server, otlp.spans(1, f"shop-{service}", "buy"))
        limits = server.counters_by("tributary_memory_limit_bytes", "limit")
        assert limits == {"total": 2048 * MIB, "hard": 1536 * MIB, "soft": 1280 * MIB}
        assert server.counters_by("tributary_memory_budget_bytes", "consumer")["block_cache"] == 136 * MIB

        # The edge measures its label sets at intervals, and not for each request.
        eventually(lambda: server.counters_by("tributary_memory_bytes", "consumer")["label_sets"])
        used = server.counters_by("tributary_memory_bytes", "consumer")
        resident = server.memory_mib("VmRSS") * MIB
        assert all(used[consumer] > 0 for consumer in ("label_sets", "native", "program")), used
        assert 0.9 * resident < sum(used.values()) < 1.2 * resident, used
        assert used["other"] < 0.1 * resident, used
        assert resident < 512 * MIB, "nothing is allocated in advance"
