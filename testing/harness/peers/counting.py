"""Programs with the SDKs for Python, JavaScript and Java whose counters have known values.

Each takes an order once a second, and prints its time. An order adds 1 to the counter `orders`, and is observed by the
histogram `work`. The observable counter `sent` is a total of the host, which is far older than any process.
All SDKs have their default settings. Python also reports its system metrics, and Java those of the JVM.
"""

import os

from testing.harness import processes, tools, write_file
from testing.harness.peers import instrumented
from testing.harness.waiting import DEADLINE_SECONDS

SENT_PER_SECOND = 10
JAVA_API = "1.40.0"
JAVASCRIPT_PACKAGES = [
    "@opentelemetry/api@1.10.0",
    "@opentelemetry/resources@3.2.0",
    "@opentelemetry/sdk-metrics@3.2.0",
    "@opentelemetry/exporter-metrics-otlp-http@0.303.0",
]
PYTHON = """
import sys, time
from opentelemetry import metrics
seconds, rate = map(int, sys.argv[1:])
meter = metrics.get_meter("shop")
orders, work = meter.create_counter("orders"), meter.create_histogram("work")
meter.create_observable_counter("sent", [lambda _: [metrics.Observation(rate * time.time())]])
end = time.time() + seconds
while time.time() < end:
    orders.add(1)
    work.record(7)
    print(time.time())
    time.sleep(1)
"""
JAVASCRIPT = """
const { detectResources, envDetector } = require('@opentelemetry/resources');
const { MeterProvider, PeriodicExportingMetricReader } = require('@opentelemetry/sdk-metrics');
const { OTLPMetricExporter } = require('@opentelemetry/exporter-metrics-otlp-http');
const { setTimeout: sleep } = require('node:timers/promises');
const [seconds, rate] = process.argv.slice(2).map(Number);
const now = () => Date.now() / 1000;
async function main() {
  const reader = new PeriodicExportingMetricReader({ exporter: new OTLPMetricExporter() });
  const provider = new MeterProvider({ readers: [reader], resource: detectResources({ detectors: [envDetector] }) });
  const meter = provider.getMeter('shop');
  const orders = meter.createCounter('orders');
  const work = meter.createHistogram('work');
  meter.createObservableCounter('sent').addCallback((result) => result.observe(rate * now()));
  for (const end = now() + seconds; now() < end; await sleep(1000)) {
    orders.add(1);
    work.record(7);
    console.log(now());
  }
  await provider.shutdown();
}
main();
"""
JAVA = """
public class Counting {
    static double now() { return System.currentTimeMillis() / 1000.0; }
    public static void main(String[] arguments) throws Exception {
        int seconds = Integer.parseInt(arguments[0]);
        int rate = Integer.parseInt(arguments[1]);
        var meter = io.opentelemetry.api.GlobalOpenTelemetry.getMeter("shop");
        var orders = meter.counterBuilder("orders").build();
        var work = meter.histogramBuilder("work").build();
        var sent = meter.counterBuilder("sent").ofDoubles().buildWithCallback(result -> result.record(rate * now()));
        for (double end = now() + seconds; now() < end; Thread.sleep(1000)) {
            orders.add(1);
            work.record(7);
            System.out.println(now());
        }
        java.lang.ref.Reference.reachabilityFence(sent);
        System.exit(0);
    }
}
"""


class CountingProgram:
    """The program for one language, which is also its service name. Creating it installs its SDK."""

    LANGUAGES = "python", "javascript", "java"

    def __init__(self, language, directory):
        self.language, self.variables = language, {}
        if language == "python":
            self.command = instrumented.python_command(write_file(directory, "counting.py", PYTHON))
        elif language == "javascript":
            self.command = ["node", write_file(directory, "counting.cjs", JAVASCRIPT)]
            self.variables["NODE_PATH"] = tools.node_modules("javascript-metrics", JAVASCRIPT_PACKAGES)
        else:
            names = "opentelemetry-api", "opentelemetry-context"
            jars = os.pathsep.join(str(instrumented.maven_jar("io.opentelemetry", name, JAVA_API)) for name in names)
            self.command = instrumented.java_command(write_file(directory, "Counting.java", JAVA), "-cp", jars)

    def run(self, endpoint, seconds):
        """Runs one process, and returns the times of its orders. All processes write the same series."""
        variables = instrumented.environment(self.language, endpoint, RESOURCE_ATTRIBUTES="service.instance.id=host-1")
        command = [*self.command, str(seconds), str(SENT_PER_SECOND)]
        done = processes.run(command, timeout=seconds + DEADLINE_SECONDS, env=variables | self.variables)
        return list(map(float, done.stdout.split()))
