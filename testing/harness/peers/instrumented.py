"""Small applications in Python and Java that call their own HTTP server, with automatic instrumentation."""

import os

from testing.harness import processes, tools, write_file

JAVA_AGENT = "2.34.0"
PYTHON_PACKAGES = ["flask", "requests", "opentelemetry-exporter-otlp-proto-http==1.46.2"] + [
    f"opentelemetry-{name}==0.67b2"
    for name in ("distro", "instrumentation-flask", "instrumentation-requests", "instrumentation-system-metrics")
]
PYTHON = """
import threading, time, flask, requests, werkzeug.serving
app = flask.Flask("shop")
app.get("/cart")(lambda: "empty")
server = werkzeug.serving.make_server("127.0.0.1", 0, app)
threading.Thread(target=server.serve_forever, daemon=True).start()
for path in ["cart", "missing"] * 25:
    requests.get(f"http://127.0.0.1:{server.port}/{path}")
    time.sleep(0.1)
"""
JAVA = """
import java.net.*;
public class Shop {
    public static void main(String[] arguments) throws Exception {
        var server = com.sun.net.httpserver.HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        server.createContext("/cart", exchange -> { exchange.sendResponseHeaders(204, -1); exchange.close(); });
        server.start();
        for (int call = 0; call < 50; call++) {
            new URL("http://127.0.0.1:" + server.getAddress().getPort() + "/cart").openStream().close();
            Thread.sleep(100);
        }
        System.exit(0);
    }
}
"""


def run_applications(directory, endpoint):
    """Runs both to their end. They export only metrics, as the services `python` and `java`."""
    commands = {
        "python": python_command(write_file(directory, "shop.py", PYTHON)),
        "java": java_command(write_file(directory, "Shop.java", JAVA)),
    }
    for service, command in commands.items():
        processes.run(command, env=environment(service, endpoint, METRIC_EXPORT_INTERVAL="2000"))


def python_command(source):
    programs = tools.venv("instrumented", PYTHON_PACKAGES)
    return [programs / "opentelemetry-instrument", programs / "python", source]


def java_command(source, *options):
    tools.require_toolchains("java")
    agent = maven_jar("io.opentelemetry.javaagent", "opentelemetry-javaagent", JAVA_AGENT)
    return ["java", f"-javaagent:{agent}", *options, source]


def maven_jar(group, name, version):
    def install(home):
        tools.require_toolchains("maven")
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy"
        artifact = f"-Dartifact={group}:{name}:{version}"
        tools.run(["mvn", "-q", "-B", goal, artifact, f"-DoutputDirectory={home}"], cwd=home)

    [jar] = tools.installed(f"{name}-{version}", install).glob("*.jar")
    return jar


def environment(service, endpoint, **more):
    """The variables that make an SDK export only metrics. `more` has further ones, without their prefix OTEL_."""
    settings = {"SERVICE_NAME": service, "EXPORTER_OTLP_ENDPOINT": endpoint, "EXPORTER_OTLP_PROTOCOL": "http/protobuf"}
    settings |= {"TRACES_EXPORTER": "none", "LOGS_EXPORTER": "none"}
    # The Java agent takes a program that is run from its source for a tool of the JDK.
    settings["JAVAAGENT_ENABLED"] = "true"
    return os.environ | {f"OTEL_{name}": value for name, value in (settings | more).items()}
