"""Planned changes and losses of cores under load."""

import socket

import pytest

from testing.harness import buckets, kubernetes
from testing.harness.kubernetes import WAIT_SECONDS, is_ready
from testing.harness.waiting import eventually
from testing.suites.kubernetes.load import Load, timed


def test_rolling_upgrade_disturbs_no_client(release, archive, tmp_path):
    tag = kubernetes.load_image(archive, tmp_path, "second")
    with Load(release, "Rolling upgrade") as load:
        with timed("Rolling upgrade"):
            release.apply(image={"tag": tag})
        assert all(pod["spec"]["containers"][0]["image"].endswith(tag) for pod in release.pods().values())
        load.assert_undisturbed()


def test_typo_in_the_values_and_a_crash_of_each_pod_leave_the_cluster_serving(release):
    typo = "upgrade", "tributary", kubernetes.CHART, "--reuse-values", "--set", "config.edge.max_span_agee=1h"

    def identities():
        return {name: pod["metadata"]["uid"] for name, pod in release.pods().items() if "check" not in name}

    def crash(name):
        def restarts():
            return release.get("pod", name)["status"]["containerStatuses"][0]["restartCount"]

        before = restarts()
        release.kill(name)
        eventually(lambda: restarts() > before and is_ready(release.get("pod", name)), WAIT_SECONDS, every=1)

    with Load(release, "A typo and crashes") as load:
        before = identities()
        refused = release.helm(*typo, fails=True)
        assert "max_span_agee: there is no such field" in refused.stdout + refused.stderr
        for name in before:
            crash(name)
            load.await_progress()
        assert identities() == before

        # Without the check, the rollout stops at the last pod, and the others keep their own configuration.
        release.helm(*typo, "--no-hooks")
        eventually(lambda: identities().get("tributary-core-2") not in (None, before["tributary-core-2"]), WAIT_SECONDS)
        for name in ("tributary-core-0", "tributary-core-1", "tributary-edge-0"):
            crash(name)
        release.kubectl("delete", "pod", "tributary-core-0")
        eventually(lambda: is_ready(release.get("pod", "tributary-core-0")), WAIT_SECONDS, every=1)
        load.await_progress()


def test_drain_of_each_node_disturbs_no_client(release):
    with Load(release, "Drain of each node") as load:
        for node in sorted({pod["spec"]["nodeName"] for pod in release.pods().values()}):
            try:
                release.kubectl("drain", node, "--pod-selector", "app.kubernetes.io/name=tributary")
            finally:
                release.kubectl("uncordon", node)
            release.await_ready("core", 3)
            release.await_ready("edge", 2)
        load.assert_undisturbed()


def test_cores_grow_and_shrink_without_disturbing_clients(release):
    with Load(release, "Cores from 3 to 5 to 3") as load:
        with timed("From 3 to 5 cores"):
            release.apply(core={"replicas": 5})
            release.ctl_text("status", "--wait")
        with timed("From 5 to 3 cores"):
            for pod in ("tributary-core-4", "tributary-core-3"):
                release.ctl_text("core", "drain", pod)
            for pod in ("tributary-core-4", "tributary-core-3"):
                drained = release.get("pod", pod)
                assert not is_ready(drained) and drained["status"]["containerStatuses"][0]["restartCount"] == 0
            release.apply(core={"replicas": 3})
            release.await_ready("core", 3)
        release.delete_claims("core", (3, 4))
        assert len(release.ctl("status")["cores"]) == 3
        load.assert_undisturbed()


def test_core_0_with_an_empty_volume_joins_the_same_cluster(release):
    cluster = release.ctl("status")["cluster"]
    with Load(release, "Core 0 with a deleted volume") as load:
        with timed("Replacing core 0"):
            release.delete_claims("core", [0])
            release.kubectl("delete", "pod", "tributary-core-0")
            release.await_ready("core", 3)
            release.ctl_text("status", "--wait")
        status = release.ctl("status")
        assert status["cluster"] == cluster and len(status["cores"]) == 3
        load.assert_counted_once()


class MinioForPods(buckets.Minio):
    def serve(self, *command, **options):
        super().serve(*(str(word).replace("=127.0.0.1:", "=:") for word in command), **options)


def test_deleted_namespace_is_restored_from_the_backup(empty, tmp_path):
    if not MinioForPods.programs():
        pytest.skip("needs MinIO")
    with MinioForPods(tmp_path) as minio, socket.socket(type=socket.SOCK_DGRAM) as route:
        route.connect((empty.get("nodes")["items"][0]["status"]["addresses"][0]["address"], 1))
        url = minio.url.replace("127.0.0.1", route.getsockname()[0])
        secret = {"AWS_ACCESS_KEY_ID": minio.USER, "AWS_SECRET_ACCESS_KEY": minio.PASSWORD}
        empty.set_secret("backup", TRIBUTARY_BACKUP_KEY=buckets.KEY, **secret)
        empty.apply(backup={"url": url, "secretName": "backup"})
        empty.ctl("backup", "create")
        ca = empty.get("configmap", "tributary-ca")["data"]
        with Load(empty, "Namespace deleted and restored") as load:
            load.await_progress()
            with timed("Deleting the namespace"):
                empty.kubectl("delete", "namespace", empty.namespace, f"--timeout={WAIT_SECONDS}s")
            with timed("Restoring"):
                empty.create_namespace()
                empty.set_secret("backup", TRIBUTARY_BACKUP_KEY=buckets.KEY, **secret)
                # The clients know the Services by their addresses, so these must stay the same.
                for name, client, port in (("otlp", load.edges, 4317), ("core", load.cores, 9090)):
                    empty.create(
                        "Service", f"tributary-{name}", spec={"clusterIP": client.host, "ports": [{"port": port}]}
                    )
                empty.apply("--take-ownership", restore={"url": url})
            assert empty.get("configmap", "tributary-ca")["data"] == ca
            load.await_progress()
            load.assert_counted_once()
            eventually(lambda: not load.cores.api("query", query="up").get("warnings"))
