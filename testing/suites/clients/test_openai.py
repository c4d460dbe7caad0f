"""The tokens that Tributary counts from real instrumentation of the `openai` client equal those of the server."""

import collections
import http.server
import json
import random
import threading

import pytest

from testing.harness import ROOT, processes, tools
from testing.harness.client import CALLS, by_label
from testing.harness.ports import OTLP_HTTP
from testing.harness.server import Server, quick

pytestmark = pytest.mark.needs("collector")

PACKAGES = [
    "openai==3.76.1",
    "opentelemetry-instrumentation-genai-openai==1.3b0",
    "opentelemetry-util-genai==1.3b0",
    "opentelemetry-sdk==1.46.1",
    "opentelemetry-exporter-otlp-proto-http==1.46.1",
]
CHATS = 120


class Models(http.server.BaseHTTPRequestHandler):
    """Answers chat completions, also as a stream, and embeddings, with random numbers of tokens."""

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        model, draw, is_chat = request["model"], self.server.draw, "messages" in request
        usage = {"prompt_tokens": draw.randrange(1, 20_000), "completion_tokens": is_chat * draw.randrange(1, 2000)}
        self.server.tokens["input"][model] += usage["prompt_tokens"]
        self.server.tokens["output"][model] += usage["completion_tokens"]
        answer = {
            "id": "1",
            "created": 1,
            "model": f"{model}-2026",
            "usage": usage | {"total_tokens": sum(usage.values())},
        }
        message, choice = {"role": "assistant", "content": "Hi"}, {"index": 0, "finish_reason": "stop"}
        if request.get("stream"):
            chunks = answer | {"usage": None, "choices": [choice | {"delta": message}]}, answer | {"choices": []}
            kind, body = (
                "text/event-stream",
                "".join(f"data: {data}\n\n" for data in [*map(json.dumps, chunks), "[DONE]"]),
            )
        else:
            content = (
                {"choices": [choice | {"message": message}]}
                if is_chat
                else {"data": [{"index": 0, "embedding": [1.0]}]}
            )
            kind, body = "application/json", json.dumps(answer | content)
        self.send_response(200)
        self.send_header("Content-Type", kind)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def python():
    return tools.venv("openai", PACKAGES) / "python"


def test_tokens_by_model_equal_the_servers(tmp_path, python, seed):
    with http.server.HTTPServer(("127.0.0.1", 0), Models) as models, Server(tmp_path, config=quick()) as server:
        models.draw, models.tokens = random.Random(seed), collections.defaultdict(collections.Counter)
        threading.Thread(target=models.serve_forever, daemon=True).start()
        server.start()
        urls = f"http://127.0.0.1:{models.server_port}/v1", f"http://127.0.0.1:{server.port(OTLP_HTTP)}/v1/traces"
        processes.run([python, ROOT / "testing/harness/peers/openai_client.py", *urls, str(CHATS)])
        models.shutdown()
        server.await_total(CALLS, 3 * CHATS)
        for kind, expected in models.tokens.items():
            metric = f'llm_traces_span_metrics_{kind}_tokens_total{{gen_ai_provider_name="openai"}}'
            query = f"sum by (gen_ai_request_model) ({metric}) > 0"
            print(kind, dict(expected))
            assert by_label(server.query(query), "gen_ai_request_model") == +expected
