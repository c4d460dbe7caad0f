//! The attributes under which instrumentation libraries report a model call.

use tributary_model::{ModelLabel, TokenKind};

use self::Fact::{
    Environment, ErrorType, FinishReason, FirstTokenMs, FirstTokenSeconds, HttpStatus, Operation,
    Provider, RequestModel, ResponseId, ResponseModel, Role, Tokens,
};
use TokenKind::{CacheRead, CacheWrite, Input, Output, Reasoning};

/// A property of a model call that a span's attributes can report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fact {
    /// The kind of step that a span describes, such as `LLM` or a tool, in conventions that have no
    /// attribute for the operation.
    Role,
    Operation,
    Provider,
    RequestModel,
    ResponseModel,
    Environment,
    ResponseId,
    Tokens(TokenKind),
    FirstTokenSeconds,
    FirstTokenMs,
    FinishReason,
    ErrorType,
    HttpStatus,
}

/// The attributes that can report each fact, in order of preference. After a `#` comes a JSON
/// pointer into the attribute's text.
///
/// `gen_ai.*` is from OpenTelemetry, OpenLLMetry and OpenLIT, `llm.*` and `embedding.*` from
/// OpenInference, and `ai.*` from the Vercel AI SDK. OpenLIT's `gen_ai.server.time_to_first_token`
/// is left out on purpose: it can be a tenth of the truth, or the whole duration.
pub(super) const ATTRIBUTES: &[(Fact, &str)] = &[
    (Role, "openinference.span.kind"),
    (Role, "ai.operationId"),
    (Operation, ModelLabel::OPERATION),
    (Provider, ModelLabel::PROVIDER),
    (Provider, "gen_ai.system"),
    (Provider, "llm.provider"),
    (Provider, "llm.system"),
    (Provider, "ai.model.provider"),
    (RequestModel, ModelLabel::REQUEST_MODEL),
    (RequestModel, "gen_ai.response.model"),
    (RequestModel, "llm.request.model_name"),
    (RequestModel, "llm.invocation_parameters#/model"),
    (RequestModel, "embedding.invocation_parameters#/model"),
    (RequestModel, "llm.model_name"),
    (RequestModel, "embedding.model_name"),
    (RequestModel, "ai.model.id"),
    (ResponseModel, ModelLabel::RESPONSE_MODEL),
    (ResponseModel, "llm.response.model_name"),
    (ResponseModel, "llm.model_name"),
    (ResponseModel, "embedding.model_name"),
    (Environment, ModelLabel::ENVIRONMENT),
    (Environment, "deployment.environment"),
    (ResponseId, "gen_ai.response.id"),
    (Tokens(Input), "gen_ai.usage.input_tokens"),
    (Tokens(Input), "gen_ai.usage.prompt_tokens"),
    (Tokens(Input), "llm.token_count.prompt"),
    (Tokens(Input), "ai.usage.tokens"),
    (Tokens(CacheRead), "gen_ai.usage.cache_read.input_tokens"),
    (Tokens(CacheRead), "gen_ai.usage.cache_read_input_tokens"),
    (Tokens(CacheRead), "gen_ai.usage.input_tokens.cached"),
    (Tokens(CacheRead), "llm.token_count.prompt_details.cache_read"),
    (Tokens(CacheRead), "ai.usage.inputTokenDetails.cacheReadTokens"),
    (Tokens(CacheRead), "ai.usage.cachedInputTokens"),
    (Tokens(CacheRead), "ai.response.providerMetadata#/anthropic/usage/cache_read_input_tokens"),
    (Tokens(CacheWrite), "gen_ai.usage.cache_creation.input_tokens"),
    (Tokens(CacheWrite), "gen_ai.usage.cache_write.input_tokens"),
    (Tokens(CacheWrite), "gen_ai.usage.cache_creation_input_tokens"),
    (Tokens(CacheWrite), "gen_ai.usage.cache_write_input_tokens"),
    (Tokens(CacheWrite), "llm.token_count.prompt_details.cache_write"),
    (Tokens(CacheWrite), "ai.usage.inputTokenDetails.cacheWriteTokens"),
    (Tokens(CacheWrite), "ai.response.providerMetadata#/anthropic/cacheCreationInputTokens"),
    (Tokens(Output), "gen_ai.usage.output_tokens"),
    (Tokens(Output), "gen_ai.usage.completion_tokens"),
    (Tokens(Output), "llm.token_count.completion"),
    (Tokens(Reasoning), "gen_ai.usage.reasoning.output_tokens"),
    (Tokens(Reasoning), "gen_ai.usage.reasoning_tokens"),
    (Tokens(Reasoning), "gen_ai.usage.output_tokens.reasoning"),
    (Tokens(Reasoning), "llm.token_count.completion_details.reasoning"),
    (Tokens(Reasoning), "ai.usage.outputTokenDetails.reasoningTokens"),
    (Tokens(Reasoning), "ai.usage.reasoningTokens"),
    (FirstTokenSeconds, "gen_ai.response.time_to_first_chunk"),
    (FirstTokenSeconds, "gen_ai.client.operation.time_to_first_chunk"),
    (FirstTokenMs, "ai.response.msToFirstChunk"),
    (FinishReason, "gen_ai.response.finish_reasons"),
    (FinishReason, "gen_ai.completion.0.finish_reason"),
    (FinishReason, "llm.finish_reason"),
    (FinishReason, "anthropic.message.stop_reason"),
    (ErrorType, ModelLabel::ERROR_TYPE),
    (HttpStatus, "http.response.status_code"),
];

/// The attributes that mark a span as a possible model call. Every span of a call has one of them.
pub(super) const MARKERS: [&str; 8] = [
    "openinference.span.kind",
    "ai.operationId",
    ModelLabel::REQUEST_MODEL,
    ModelLabel::RESPONSE_MODEL,
    "gen_ai.usage.input_tokens",
    "gen_ai.usage.prompt_tokens",
    "gen_ai.usage.output_tokens",
    "gen_ai.usage.completion_tokens",
];

/// The facts that become labels.
pub(super) const LABELS: [(Fact, &str); 5] = [
    (Provider, ModelLabel::PROVIDER),
    (RequestModel, ModelLabel::REQUEST_MODEL),
    (ResponseModel, ModelLabel::RESPONSE_MODEL),
    (Operation, ModelLabel::OPERATION),
    (Environment, ModelLabel::ENVIRONMENT),
];

/// The values of `Fact::Role` that mark a span as a model call, each with the operation that it
/// stands for. Spans with another role are chains, agents or tools, and may repeat the tokens of
/// their calls. Two roles of the AI SDK have no operation, so that their calls keep the labels of
/// release 0.1.0.
pub(super) const CALL_ROLES: [(&str, &str); 5] = [
    ("LLM", "chat"),
    ("EMBEDDING", "embeddings"),
    (".doEmbed", "embeddings"),
    (".doGenerate", ""),
    (".doStream", ""),
];

/// The words that mark an operation as a wrapper around model calls, such as an agent. It is not
/// counted, since it may repeat the tokens of its calls.
pub(super) const OUTER_OPERATIONS: [&str; 4] = ["agent", "workflow", "tool", "task"];

/// Libraries that pass on Anthropic's number of input tokens, which lacks those of the cache: the
/// name of the scope, and an attribute that only releases without this fault have.
pub(super) const INPUT_WITHOUT_CACHE: [(&str, Option<&str>); 2] = [
    ("openlit.instrumentation.anthropic", None),
    ("ai", Some("ai.usage.inputTokenDetails.cacheReadTokens")),
];

/// The values of the label `finish_reason`, each with the words by which it is recognised in the
/// reason that a library reports. The first row that matches is used.
pub(super) const FINISH_REASONS: [(&str, &[&str]); 4] = [
    ("length", &["length", "max_tokens", "max_output_tokens", "context_window", "incomplete"]),
    ("content_filter", &["filter", "refusal", "safety"]),
    ("tool_calls", &["tool", "function"]),
    ("stop", &["stop", "end_turn", "completed"]),
];

/// Words in the type or the message of an error that means a rate limit, in lower case and without
/// spaces or underscores.
pub(super) const RATE_LIMITS: [&str; 4] =
    ["ratelimit", "toomanyrequests", "resourceexhausted", "throttling"];

/// Returns the fallback names for an attribute of OpenTelemetry's conventions that a tenant uses as
/// a dimension or in a sum. Only names in the same namespace, such as `gen_ai`, are returned: with
/// those of other conventions, a call could count twice.
pub(in crate::walker) fn other_names(name: &str) -> impl Iterator<Item = &'static str> {
    let mut facts = ATTRIBUTES.chunk_by(|row, next| row.0 == next.0);
    let rows = facts.find(|rows| rows[0].1 == name).unwrap_or_default();
    let namespace = name.split('.').next();
    rows.iter().skip(1).map(|row| row.1).filter(move |other| other.split('.').next() == namespace)
}
