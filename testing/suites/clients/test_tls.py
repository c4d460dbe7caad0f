"""Real clients use TLS, API keys and client certificates with nothing but their own settings."""

import os
import time

import pytest

from testing.harness import ports, processes, tools, write_file
from testing.harness.certificates import Authority
from testing.harness.client import CALLS, total
from testing.harness.cluster import EXPOSED, Cluster
from testing.harness.peers.comparison import assert_all_counted
from testing.harness.peers.exporters import Exporters
from testing.harness.prometheus import prometheus, scrape_config
from testing.harness.waiting import eventually

pytestmark = pytest.mark.needs("collector")

SCRAPES = 'count_over_time(up{job="written"}[1h])'


def test_nothing_is_lost_while_an_api_key_is_rotated(tmp_path):
    with Cluster(tmp_path, "a", listen=EXPOSED, store={"shards": 2}) as cluster, Exporters(tmp_path) as exporters:
        core, edge = cluster.cores[0], cluster.add_edge("eu")
        cluster.start()
        cluster.apply_tenant("shop")
        old, new = (cluster.create_key(name, "--tenant", "shop", "--scope", "write,read") for name in ("old", "new"))
        key_file, ca_file = write_file(tmp_path, "key", old), cluster.ca_file()
        reader, api = core.with_key(new, cluster.tls()), f"localhost:{core.port(ports.API)}"

        def start_sdks(key):
            kinds = ("python", "grpc"), ("python", "http"), ("javascript", "grpc"), ("javascript", "protobuf")
            sdks = [exporters.add_sdk(*kind, edge, key=key, ca_file=ca_file) for kind in kinds]
            eventually(lambda: all(sdk.progress() for sdk in sdks))
            return sdks

        # Prometheus and the Collectors follow the file. An SDK reads its key once, so it has to be restarted.
        access = {"authorization": {"credentials_file": key_file}, "tls_config": {"ca_file": ca_file}}
        config = scrape_config("written", ports.free_port())
        config["remote_write"] = [{"url": f"https://{api}/api/v1/write", **access}]
        writer = exporters.enter_context(prometheus(tmp_path, config))
        exporters.add_collector("grpc", edge, ca_file, bearertokenauth={"filename": key_file})
        basic = {"client_auth": {"username": "any", "password_file": key_file}}
        exporters.add_collector("http", edge, ca_file, basicauth=basic)
        earlier = start_sdks(old)
        eventually(lambda: reader.query(SCRAPES))

        write_file(tmp_path, "key.new", new).replace(key_file)
        start_sdks(new)
        for sdk in earlier:
            sdk.end_load()
            sdk.finish()
        assert core.ctl("key", "revoke", "old")["behind"] == []
        time.sleep(5)  # All clients send again after the revocation.
        now = time.time()
        assert_all_counted(exporters, [edge.with_key(new, cluster.tls())], [reader])
        reader.await_total(SCRAPES, total(writer.query(SCRAPES, now)), now)

        # Debian's promtool has no file for HTTP settings, so the key is in the URL.
        command = [tools.promtool(), "query", "instant", f"https://any:{new}@{api}", f"sum({CALLS})"]
        assert "=>" in processes.run(command, env=os.environ | {"SSL_CERT_FILE": ca_file}).stdout


def test_collector_sends_with_a_client_certificate(tmp_path):
    authority = Authority(tmp_path)
    listen = EXPOSED | authority.config({"collector.example.com": "shop"})
    with Cluster(tmp_path, "a", listen=listen, store={"shards": 2}) as cluster, Exporters(tmp_path) as exporters:
        cluster.add_edge("eu")
        cluster.start()
        core, edge = cluster.tenant_clients("shop")
        for protocol in ("grpc", "http"):
            exporters.add_collector(protocol, edge, cluster.ca_file(), authority.issue("collector.example.com"))
        exporters.await_progress()
        assert_all_counted(exporters, [edge], [core])
