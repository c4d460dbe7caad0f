"""A program that calls language models through the `openai` package, with OpenTelemetry's instrumentation of it.

openai_client.py OPENAI_URL OTLP_HTTP_URL CALLS
"""

import sys

import openai
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.instrumentation.genai.openai import OpenAIInstrumentor
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

openai_url, otlp_url, calls = sys.argv[1:]
provider = TracerProvider(resource=Resource.create({"service.name": "assistant"}))
provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(otlp_url)))
trace.set_tracer_provider(provider)
OpenAIInstrumentor().instrument()
client = openai.OpenAI(base_url=openai_url, api_key="unused")


def chat(model, is_streamed):
    request = {"model": model, "messages": [{"role": "user", "content": "Hello"}]}
    if not is_streamed:
        return client.chat.completions.create(**request).usage
    *_, last = client.chat.completions.create(**request, stream=True, stream_options={"include_usage": True})
    return last.usage


for number in range(int(calls)):
    model = ("small", "large", "large")[number % 3]
    # An agent's span repeats the tokens of its call, as agent frameworks do.
    with trace.get_tracer("agent").start_as_current_span("invoke_agent helper") as agent:
        usage = chat(model, is_streamed=number % 2)
        agent.set_attributes({"gen_ai.operation.name": "invoke_agent", "gen_ai.request.model": model})
        agent.set_attribute("gen_ai.usage.input_tokens", usage.prompt_tokens)
        agent.set_attribute("gen_ai.usage.output_tokens", usage.completion_tokens)
    client.embeddings.create(model="embedding", input="Hello")
provider.shutdown()
