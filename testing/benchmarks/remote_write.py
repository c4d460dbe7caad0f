"""CPU time and memory for remote write, beside VictoriaMetrics.

One sender scrapes a node exporter under the names of many machines, and writes the samples to both stores at once.
"""

import gzip
import http.server
import math
import statistics
import threading
import time

from testing.benchmarks.common import print_comparison, print_comparison_head
from testing.benchmarks.promql import Query, milliseconds
from testing.harness import processes, tools, write_file
from testing.harness.client import Client, total
from testing.harness.peers import stores
from testing.harness.ports import API, free_offset, free_port
from testing.harness.prometheus import prometheus
from testing.harness.server import Server
from testing.harness.waiting import eventually

QUERIES = ['sum by (instance) (rate(node_cpu_seconds_total{mode!="idle"}[1m]))', 'count({job="node"})']
SCRAPE_SECONDS = 5


def add_arguments(parser):
    parser.add_argument("--sender", choices=["vmagent", "prometheus"], default="vmagent")
    parser.add_argument("--series", type=int, default=102_400)
    parser.add_argument("--seconds", type=int, default=180)


def main(options, directory, running):
    sides = running.enter_context(Server(directory)), running.enter_context(stores.victoria_metrics(directory))
    sides[0].start()
    exporter = Client(free_offset())
    command = [tools.node_exporter(), f"--web.listen-address=127.0.0.1:{exporter.port(API)}"]
    running.enter_context(processes.background(command, directory / "exporter.log"))
    eventually(lambda: exporter.is_up("/metrics"))
    cache = running.enter_context(PageCache(exporter))
    with sender(options, directory, cache, sides):
        for _ in range(options.seconds // SCRAPE_SECONDS):
            time.sleep(SCRAPE_SECONDS)
            cache.refresh()
        at = int(time.time()) - SCRAPE_SECONDS  # The sender marks its series as stale when it ends.

    samples = sides[0].counters("^tributary_remote_write_samples_total")
    print_comparison_head(f"{samples:,.0f} samples from {options.sender}", "VictoriaMetrics")
    print_comparison("CPU, s", *(processes.cpu_seconds(side.process.pid) for side in sides))
    print_comparison("peak memory, MiB", *(processes.memory_mib(side.process.pid, "VmHWM") for side in sides))
    stores.flush(sides[1])
    time.sleep(3)  # Both finish their background work.
    for query in QUERIES:
        times = ([milliseconds(side, Query("", query).path(at)) for _ in range(6)] for side in sides)
        print_comparison(f"`{query}`, ms", *(statistics.median(of_side[1:]) for of_side in times))
    sides[0].kill()
    sides[0].start()
    stored = "sum(count_over_time(node_cpu_seconds_total[1h]))"
    print_comparison(
        "samples of one metric, after `kill -9` of Tributary", *(total(one.query(stored, at)) for one in sides)
    )


def sender(options, directory, cache, sides):
    urls = [f"http://127.0.0.1:{side.port(API)}/api/v1/write" for side in sides]
    targets = [
        {
            "targets": [f"127.0.0.1:{cache.server_port}"],
            "labels": {"instance": f"machine-{n}:9100", "__param_n": str(n)},
        }
        for n in range(math.ceil(options.series / cache.series))
    ]
    config = {"global": {"scrape_interval": f"{SCRAPE_SECONDS}s"}}
    config["scrape_configs"] = [{"job_name": "node", "static_configs": targets}]
    if options.sender == "prometheus":
        config["remote_write"] = [{"url": url} for url in urls]
        return prometheus(directory, config, binary=stores.prometheus_3_binary())
    command = [stores.victoria_binary("vmagent"), f"-promscrape.config={write_file(directory, 'vmagent.yaml', config)}"]
    command += [f"-remoteWrite.tmpDataPath={directory}/vmagent", f"-httpListenAddr=127.0.0.1:{free_port()}"]
    return processes.background([*command, *(f"-remoteWrite.url={url}" for url in urls)], directory / "vmagent.log")


class PageCache(http.server.ThreadingHTTPServer):
    """Serves the latest page of the node exporter, which could not answer hundreds of scrapes itself."""

    request_queue_size = 1024

    def __init__(self, exporter):
        super().__init__(("127.0.0.1", 0), PageHandler)
        self.exporter = exporter
        self.refresh()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def refresh(self):
        page = self.exporter.request(API, "GET", "/metrics").body
        self.series, self.page = sum(not line.startswith(b"#") for line in page.splitlines()), gzip.compress(page)


class PageHandler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Encoding", "gzip")
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.end_headers()
        self.wfile.write(self.server.page)

    def log_message(self, *_):
        pass
