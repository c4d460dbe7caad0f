"""A program that calls language models through the `openai` package, with OpenTelemetry's instrumentation of it.

openai_client.py OPENAI_URL OTLP_HTTP_URL agent|responses|concurrent CALLS
"""

import asyncio
import sys

import openai
from openinference.instrumentation.openai import OpenAIInstrumentor as OpenInferenceInstrumentor
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.instrumentation.genai.openai import OpenAIInstrumentor
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

MESSAGES = [{"role": "user", "content": "Hello"}]
MAX_SPANS_PER_CALL = 4
MAX_CONNECTIONS = 4


def run_agent(options, calls):
    """Makes chat completions within an agent's span, and as many embeddings."""
    client = openai.OpenAI(**options)
    for number in range(calls):
        model = ("small", "large", "large")[number % 3]
        # An agent's span repeats the tokens of its call, as agent frameworks do.
        with trace.get_tracer("agent").start_as_current_span("invoke_agent helper") as agent:
            usage = chat(client, model, is_streamed=number % 2)
            agent.set_attributes({"gen_ai.operation.name": "invoke_agent", "gen_ai.request.model": model})
            agent.set_attribute("gen_ai.usage.input_tokens", usage.prompt_tokens)
            agent.set_attribute("gen_ai.usage.output_tokens", usage.completion_tokens)
        client.embeddings.create(model="embedding", input="Hello")


def chat(client, model, is_streamed):
    request = {"model": model, "messages": MESSAGES}
    if not is_streamed:
        return client.chat.completions.create(**request).usage
    *_, last = client.chat.completions.create(**request, stream=True, stream_options={"include_usage": True})
    return last.usage


def run_responses(options, calls):
    """Calls the Responses API, every second time with a stream, and makes as many embeddings. Each has two spans."""
    OpenInferenceInstrumentor().instrument()
    client = openai.OpenAI(**options)
    for number in range(calls):
        if number % 2:
            list(client.responses.create(model="gpt-5", input="Hello", stream=True))
        else:
            client.responses.create(model="gpt-5", input="Hello")
        client.embeddings.create(model="embedding", input="Hello")


def run_concurrent(options, calls):
    """Makes equal chat completions, all at once. Each has two spans, and that of OpenInference has no response id."""
    OpenInferenceInstrumentor().instrument()

    async def call_all():
        async with openai.AsyncOpenAI(**options, http_client=BarrierClient(calls)) as client:
            await asyncio.gather(
                *(client.chat.completions.create(model="gpt-5", messages=MESSAGES) for _ in range(calls))
            )

    asyncio.run(call_all())


class BarrierClient(openai.DefaultAsyncHttpxClient):
    """An HTTP client that sends nothing until all calls have begun, so that all spans overlap with few connections."""

    def __init__(self, calls):
        super().__init__()
        self.barrier = asyncio.Barrier(calls)
        self.connections = asyncio.Semaphore(MAX_CONNECTIONS)

    async def send(self, request, **options):
        await self.barrier.wait()
        async with self.connections:
            return await super().send(request, **options)


def main(openai_url, otlp_url, scenario, calls):
    provider = TracerProvider(resource=Resource.create({"service.name": "assistant"}))
    # The queue can hold all spans, because a full one drops them.
    queue_size = max(2048, MAX_SPANS_PER_CALL * int(calls))
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(otlp_url), max_queue_size=queue_size))
    trace.set_tracer_provider(provider)
    OpenAIInstrumentor().instrument()
    run = {"agent": run_agent, "responses": run_responses, "concurrent": run_concurrent}[scenario]
    run({"base_url": openai_url, "api_key": "unused", "max_retries": 0}, int(calls))
    provider.force_flush()
    provider.shutdown()


main(*sys.argv[1:])
