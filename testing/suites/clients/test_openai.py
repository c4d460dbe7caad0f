"""The calls, tokens and cost from real instrumentation of the `openai` client equal those of the server."""

import collections
import http.server
import json
import random
import threading

import pytest

from testing.harness import ROOT, processes, tools, write_file
from testing.harness.client import CALLS, by_label, total
from testing.harness.ports import OTLP_HTTP
from testing.harness.server import Server, quick

pytestmark = pytest.mark.needs("collector")

PACKAGES = [
    "openai==3.77.0",
    "openinference-instrumentation==0.1.86",
    "openinference-instrumentation-openai==0.1.81",
    "openinference-semantic-conventions==0.1.48",
    "opentelemetry-instrumentation-genai-openai==1.3b0",
    "opentelemetry-util-genai==1.4b0",
    "opentelemetry-sdk==1.46.2",
    "opentelemetry-exporter-otlp-proto-http==1.46.2",
]
MODEL_CALLS = "llm_traces_span_metrics_model_calls_total"
COST = "llm_traces_span_metrics_model_cost_dollars_total"
CHATS = 120
RESPONSES = 20
CONCURRENT_CALLS = 10_000
CLIENT_TIMEOUT_SECONDS = 600

# The input includes the cached tokens, and the output includes the reasoning.
Usage = collections.namedtuple("Usage", "input cached output reasoning")


class Models(http.server.BaseHTTPRequestHandler):
    """Answers chat completions and the Responses API, also as streams, and embeddings, and adds up the tokens."""

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        usage = self.server.draw_usage(self.server.draw)
        if self.path == "/v1/embeddings":
            usage = Usage(usage.input, 0, 0, 0)
        for kind, tokens in usage._asdict().items():
            self.server.tokens[kind][request["model"]] += tokens
        answer = {"/v1/chat/completions": completion, "/v1/responses": response, "/v1/embeddings": embedding}[self.path]
        head = {"id": f"{self.server.draw.getrandbits(96):x}", "model": f"{request['model']}-2025-08-07"}
        whole, events = answer(head, usage)
        if request.get("stream"):
            kind, body = (
                "text/event-stream",
                "".join(f"data: {data}\n\n" for data in [*map(json.dumps, events), "[DONE]"]),
            )
        else:
            kind, body = "application/json", json.dumps(whole)
        self.send_response(200)
        self.send_header("Content-Type", kind)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


def completion(head, usage):
    """A chat completion, and the chunks of its stream."""
    counts = {
        "prompt_tokens": usage.input,
        "prompt_tokens_details": {"cached_tokens": usage.cached},
        "completion_tokens": usage.output,
        "completion_tokens_details": {"reasoning_tokens": usage.reasoning},
        "total_tokens": usage.input + usage.output,
    }
    message = {"role": "assistant", "content": "Hi"}
    choice = {"index": 0, "finish_reason": "stop"}
    last = head | {"created": 1, "usage": counts, "choices": []}
    first = last | {"usage": None, "choices": [choice | {"delta": message}]}
    return last | {"choices": [choice | {"message": message}]}, [first, last]


def response(head, usage):
    """An answer of the Responses API, and the events of its stream."""
    counts = {
        "input_tokens": usage.input,
        "input_tokens_details": {"cached_tokens": usage.cached},
        "output_tokens": usage.output,
        "output_tokens_details": {"reasoning_tokens": usage.reasoning},
        "total_tokens": usage.input + usage.output,
    }
    text = {"type": "output_text", "text": "Hi", "annotations": []}
    message = {"type": "message", "id": "1", "role": "assistant", "status": "completed", "content": [text]}
    begun = head | {"object": "response", "created_at": 1, "status": "in_progress", "output": []}
    whole = begun | {"status": "completed", "output": [message], "usage": counts}
    return whole, [{"type": "response.created", "response": begun}, {"type": "response.completed", "response": whole}]


def embedding(head, usage):
    """An embedding, which has neither an id nor a stream."""
    counts = {"prompt_tokens": usage.input, "total_tokens": usage.input}
    return {"model": head["model"], "data": [{"index": 0, "embedding": [1.0]}], "usage": counts}, []


def any_usage(draw):
    input_tokens = draw.randrange(1, 20_000)
    output_tokens = draw.randrange(1, 2000)
    return Usage(input_tokens, draw.randrange(input_tokens), output_tokens, draw.randrange(output_tokens))


def usage_of_equal_prompts(draw):
    """One of only four usages, so that tokens do not tell calls apart, but a wrong pair of spans changes the totals."""
    return Usage(input=1500, cached=draw.choice([0, 1024]), output=draw.choice([40, 70]), reasoning=0)


@pytest.fixture(scope="module")
def python():
    return tools.venv("openai", PACKAGES) / "python"


@pytest.fixture
def server(tmp_path):
    with Server(tmp_path, config=quick()) as server:
        server.start()
        yield server


@pytest.fixture
def call_models(python, server, seed):
    """A function that runs a scenario of the client, and returns the billed tokens as {kind: {model: tokens}}."""

    def call(scenario, calls, draw_usage):
        with http.server.HTTPServer(("127.0.0.1", 0), Models) as models:
            models.draw = random.Random(seed)
            models.draw_usage = draw_usage
            models.tokens = collections.defaultdict(collections.Counter)
            threading.Thread(target=models.serve_forever, daemon=True).start()
            urls = f"http://127.0.0.1:{models.server_port}/v1", server.url("/v1/traces", OTLP_HTTP)
            command = [python, ROOT / "testing/harness/peers/openai_client.py", *urls, scenario, str(calls)]
            try:
                processes.run(command, timeout=CLIENT_TIMEOUT_SECONDS)
            finally:
                models.shutdown()
        return models.tokens

    return call


def assert_tokens_by_model(server, tokens):
    for kind, expected in tokens.items():
        metric = f'llm_traces_span_metrics_{kind}_tokens_total{{gen_ai_provider_name="openai"}}'
        query = f"sum by (gen_ai_request_model) ({metric}) > 0"
        assert by_label(server.query(query), "gen_ai_request_model") == +expected, kind


def test_tokens_by_model_equal_the_servers(server, call_models):
    tokens = call_models("agent", CHATS, any_usage)
    server.await_total(CALLS, 3 * CHATS)
    assert_tokens_by_model(server, tokens)


def test_responses_and_embeddings_with_two_instrumentations_count_once(server, call_models):
    tokens = call_models("responses", RESPONSES, any_usage)
    server.await_total(CALLS, 4 * RESPONSES)
    calls = server.query(f"sum by (gen_ai_request_model) ({MODEL_CALLS})")
    assert by_label(calls, "gen_ai_request_model") == {"gpt-5": RESPONSES, "embedding": RESPONSES}
    assert_tokens_by_model(server, tokens)


def test_concurrent_equal_calls_with_two_instrumentations_match_the_bill(server, call_models):
    price = {"model": "gpt-5", "input": 1.25, "cache_read": 0.125, "output": 10}
    tenant = {"name": "default", "metrics": {"prices": [price]}}
    server.ctl("tenant", "apply", write_file(server.directory, "tenant.yaml", tenant))

    tokens = call_models("concurrent", CONCURRENT_CALLS, usage_of_equal_prompts)
    server.await_total(CALLS, 2 * CONCURRENT_CALLS)
    assert total(server.query(MODEL_CALLS)) == CONCURRENT_CALLS
    assert_tokens_by_model(server, tokens)

    billed = Usage(**{kind: by_model["gpt-5"] for kind, by_model in tokens.items()})
    microdollars = (
        (billed.input - billed.cached) * price["input"]
        + billed.cached * price["cache_read"]
        + billed.output * price["output"]
    )
    assert total(server.query(COST)) == pytest.approx(microdollars / 1e6, rel=0.001)
