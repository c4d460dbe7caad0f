"""One copy of the shop: its services, its databases, their proxies, and its customers."""

import contextlib
import http.client
import json
import os
import random
import socket
import string
import threading
from pathlib import Path

from testing.benchmarks.scenarios.incidents.databases import TABLES, Postgres, Redis
from testing.benchmarks.scenarios.incidents.proxy import Proxy
from testing.harness import ports, processes, tools
from testing.harness.client import http_request
from testing.harness.waiting import eventually

HERE = Path(__file__).parent
BACKENDS = "catalog", "cart", "checkout", "inventory", "pricing", "payment"
SERVICES = "frontend", *BACKENDS
DATABASES = *TABLES, "cache"
# The requests of customers, with their shares in percent.
PAGES = {
    ("GET", "/categories"): 25,
    ("GET", "/products"): 20,
    ("GET", "/cart"): 10,
    ("POST", "/cart"): 12,
    ("GET", "/orders"): 13,
    ("POST", "/orders"): 20,
}
REQUESTS_PER_SECOND = 1


class Application:
    """Each component has a loopback address of its own, and so has its proxy. All of them use the same port."""

    def __init__(self, number, directory, endpoint):
        self.suffix = string.ascii_lowercase[number]
        self.directory, self.endpoint, self.port = directory / self.suffix, endpoint, ports.free_port()
        self.processes, self.proxies = {}, {}
        for index, component in enumerate(SERVICES + DATABASES, 1):
            host = f"127.2.{number}.{100 if component in TABLES else index}"
            self.proxies[component] = Proxy((f"127.1.{number}.{index}", self.port), (host, self.port))
        self.postgres = Postgres(self.directory, self.proxies["orders"].upstream, self.suffix)
        self.redis = Redis(self.directory, self.proxies["cache"].upstream)
        self.running = contextlib.ExitStack()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.running.close()

    def start(self):
        self.directory.mkdir()
        self.postgres.start(self.running)
        self.redis.start(self.running)
        self.processes["cache"] = self.redis.process
        for proxy in self.proxies.values():
            proxy.open()
            self.running.callback(proxy.close)
        for service in SERVICES:
            self.start_service(service)

    def start_service(self, service):
        packages = [line for line in (HERE / "requirements.txt").read_text().splitlines() if not line.startswith("#")]
        programs = tools.venv("shop", packages)
        command = [programs / "opentelemetry-instrument", programs / "python", "-P", HERE / "shop.py", service]
        process = processes.background(command, self.directory / f"{service}.log", env=self._environment(service))
        self.processes[service] = self.running.enter_context(process)
        eventually(lambda: is_listening(self.proxies[service].upstream))

    def name(self, component):
        """The name that a component has as the root of an incident."""
        system = "postgresql/" if component in TABLES else "redis/" if component == "cache" else ""
        return f"{system}{component}-{self.suffix}"

    def names_by_host(self):
        return {proxy.address[0]: self.name(component) for component, proxy in self.proxies.items()}

    def bugs_file(self, service):
        return self.directory / f"{service}-bugs.json"

    def send_traffic(self, seed, stop):
        """Sends requests at random times, however long the earlier ones take, until the event `stop` is set."""
        draw = random.Random(f"{seed}-{self.suffix}")
        while not stop.wait(draw.expovariate(REQUESTS_PER_SECOND)):
            [(method, page)] = draw.choices(list(PAGES), PAGES.values())
            threading.Thread(target=self._visit, args=[method, f"{page}/{draw.randrange(1000)}"], daemon=True).start()

    def _visit(self, method, path):
        with contextlib.suppress(OSError, http.client.HTTPException):
            http_request(self.port, method, path, host=self.proxies["frontend"].address[0])

    def _environment(self, service):
        settings = {
            "hosts": {component: proxy.address[0] for component, proxy in self.proxies.items()},
            "listen": self.proxies[service].upstream[0],
            "port": self.port,
            "suffix": self.suffix,
            "bugs": str(self.bugs_file(service)),
        }
        return os.environ | {
            "SHOP_SETTINGS": json.dumps(settings),
            "OTEL_SERVICE_NAME": self.name(service),
            "OTEL_EXPORTER_OTLP_ENDPOINT": self.endpoint,
            "OTEL_EXPORTER_OTLP_PROTOCOL": "http/protobuf",
            "OTEL_METRICS_EXPORTER": "none",
            "OTEL_LOGS_EXPORTER": "none",
        }


def is_listening(address):
    with socket.socket() as probe:
        return probe.connect_ex(address) == 0
