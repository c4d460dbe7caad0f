//! The names under which calls to language models are counted (decision 0123).

use crate::spans::family::Family;

/// A kind of tokens of a model call. Each kind is a metric of its own, since the tokens of the
/// cache are a part of the input, and reasoning tokens a part of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    Input,
    CacheRead,
    CacheWrite,
    Output,
    Reasoning,
}

/// A metric that queries compute from the tokens and the tenant's prices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CostMetric {
    Dollars,
    /// The number of tokens that the cost in dollars leaves out, because they have no price.
    UnpricedTokens,
}

/// The dimensions of model calls, by their attribute names.
pub struct ModelLabel;

impl ModelLabel {
    pub const PROVIDER: &str = "gen_ai.provider.name";
    pub const REQUEST_MODEL: &str = "gen_ai.request.model";
    pub const RESPONSE_MODEL: &str = "gen_ai.response.model";
    pub const OPERATION: &str = "gen_ai.operation.name";
    pub const ENVIRONMENT: &str = "deployment.environment.name";
    /// The outcome of a call. Only groups of [`ModelTime::Call`](crate::ModelTime::Call) have it.
    pub const STATUS: &str = "status.code";
    /// The type of a failed call's error. Only the groups with [`Self::STATUS`] have it.
    pub const ERROR_TYPE: &str = "error.type";
    /// Why the model stopped. Only the groups with [`Self::STATUS`] have it.
    pub const FINISH_REASON: &str = "finish_reason";
    /// The dimensions that decide the price of a token.
    pub const PRICE_DIMENSIONS: [&str; 3] =
        [Self::PROVIDER, Self::REQUEST_MODEL, Self::RESPONSE_MODEL];
}

impl TokenKind {
    pub const ALL: [TokenKind; 5] =
        [Self::Input, Self::CacheRead, Self::CacheWrite, Self::Output, Self::Reasoning];

    /// The name of the [`Family::Sum`] that counts this kind of tokens.
    pub fn name(self) -> &'static str {
        match self {
            TokenKind::Input => "input_tokens",
            TokenKind::CacheRead => "cached_tokens",
            TokenKind::CacheWrite => "cache_write_tokens",
            TokenKind::Output => "output_tokens",
            TokenKind::Reasoning => "reasoning_tokens",
        }
    }

    pub fn family(self) -> Family {
        Family::Sum(self.name().into())
    }

    pub(crate) fn help(self) -> &'static str {
        match self {
            TokenKind::Input => "Input tokens of model calls, with those of the prompt cache.",
            TokenKind::CacheRead => "Input tokens that were read from the prompt cache.",
            TokenKind::CacheWrite => "Input tokens that were written to the prompt cache.",
            TokenKind::Output => "Output tokens of model calls, with those for reasoning.",
            TokenKind::Reasoning => "Output tokens that were used for reasoning.",
        }
    }
}

impl CostMetric {
    pub const ALL: [CostMetric; 2] = [CostMetric::Dollars, CostMetric::UnpricedTokens];

    /// The [`Family::Sum`] that gives this metric its name. No edge counts that sum.
    pub fn family(self) -> Family {
        Family::Sum(match self {
            CostMetric::Dollars => "model_cost_dollars".into(),
            CostMetric::UnpricedTokens => "model_unpriced_tokens".into(),
        })
    }

    pub(crate) fn help(self) -> &'static str {
        match self {
            CostMetric::Dollars => "Cost of model calls, from their tokens and the price list.",
            CostMetric::UnpricedTokens => "Tokens of model calls that have no price.",
        }
    }
}
