"""All cores are lost under real exporters, and five new ones are restored from MinIO, again and again."""

import random
import time

import pytest

from testing.harness import write_file
from testing.harness.alerts import AlertRecorder, rule_group
from testing.harness.buckets import Minio
from testing.harness.client import CALLS
from testing.harness.cluster import EXPOSED, Cluster
from testing.harness.peers import exporters as real
from testing.harness.peers.comparison import assert_all_counted
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("collector")

# The alert has another label set in every period of 20 seconds, so each of these is a new notification.
TICK = {"alert": "Tick", "expr": 'count_values("period", floor(vector(time() / 20)))'}


@pytest.mark.timeout(3600)
def test_every_acknowledged_span_is_there_after_the_loss_of_all_cores(tmp_path, installed_minio, seed):
    real.install()
    draw = random.Random(seed)
    with Minio(tmp_path) as bucket, AlertRecorder() as alerts:
        config = {"listen": EXPOSED, "backup": bucket.config, "rules": {"alertmanagers": [{"url": alerts.url}]}}
        with Cluster(tmp_path, "abc", patience=600, **config) as cluster, real.Exporters(tmp_path) as exporters:
            edges = cluster.add_edge("eu"), cluster.add_edge("us")
            cluster.start()
            cluster.settle()
            cluster.apply_tenant("shop")
            key, tls = cluster.create_key("shop", "--tenant", "shop", "--scope", "write,read"), cluster.tls()
            rules = write_file(tmp_path, "rules.yml", {"groups": [rule_group("ticks", "5s", TICK)]})
            cluster.cores[0].ctl_text("rule", "apply", "--tenant", "shop", rules)
            cluster.await_tenant_registry()
            ca_file = str(write_file(tmp_path, "ca.pem", cluster.ca_file().read_text()))
            exporters.add_collector("grpc", edges[0], ca_file, bearertokenauth={"token": key})
            exporters.add_sdk("python", "http", edges[0], key=key, ca_file=ca_file)
            exporters.add_sdk("javascript", "protobuf", edges[1], key=key, ca_file=ca_file)
            eventually(lambda: alerts.named("Tick"))
            exporters.await_progress()
            # A restored core is queried before the edges find it, so the backup must have some counts.
            eventually(lambda: cluster.cores[0].with_key(key, tls).query(f"sum({CALLS})"))
            cluster.restorable_time()

            for number in range(5):
                time.sleep(draw.uniform(5, 20))  # The moment in the cycle of windows and uploads is random.
                with exporters.outage():
                    if number % 2:
                        draw.choice(edges).kill()
                    lost_at = time.time()
                    cluster.restore("abcab")
                    first = cluster.cores[0]
                    assert first.with_key(key, tls).query(f"sum({CALLS})")
                    answered = time.time() - lost_at
                    cluster.point_edges_at(first)
                    cluster.start(*cluster.cores[1:])
                    cluster.settle()
                    print(f"the first answer after {answered:.1f} s, healthy after {time.time() - lost_at:.1f} s")
                eventually(lambda since=lost_at: int(alerts.named("Tick")[-1]["labels"]["period"]) * 20 > since)

            assert not any(edge.counters("batches_lost_total") for edge in edges)
            clients = [[node.with_key(key, tls) for node in nodes] for nodes in (edges, cluster.cores)]
            assert_all_counted(exporters, *clients)
