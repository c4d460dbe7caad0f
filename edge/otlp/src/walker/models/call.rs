//! A call to a model, as one or several spans describe it.

use std::num::NonZeroU32;

use tributary_model::{
    Amount, Family, Labels, Layout, ModelLabel, ModelTime, SpanIds, StatusCode, TokenKind, Weight,
};

use crate::request_deltas::Observation;

/// The `error_type` of all errors that mean a rate limit.
pub(super) const RATE_LIMIT: &str = "rate_limit";

/// A span that describes a call to a language model, with the ids by which it is matched to other
/// spans of that call.
#[derive(Debug)]
pub(in crate::walker) struct ModelSpan {
    pub(in crate::walker) call: ModelCall,
    /// A hash of the instrumentation scope's name.
    pub(super) scope: NonZeroU32,
    /// A hash of the resource as it was sent.
    pub(super) resource: u128,
    /// A hash of the response id, if the span reports one.
    pub(super) response: Option<u64>,
    pub(super) ids: Option<SpanIds>,
    pub(super) parent: [u8; 8],
}

#[derive(Clone, Debug)]
pub(in crate::walker) struct ModelCall {
    pub(in crate::walker) service: String,
    /// The dimensions that all metrics of the call have.
    pub(super) labels: Labels,
    pub(super) has_failed: bool,
    /// The type of the call's error, or empty if it is unknown.
    pub(super) error_type: String,
    /// The reason why the model stopped, or empty if it is unknown.
    pub(super) finish_reason: &'static str,
    pub(super) start_ns: u64,
    pub(in crate::walker) end_ns: u64,
    pub(super) weight: Weight,
    pub(super) usage: Usage,
}

/// The token counts and the time to the first token of a call. Not every library reports them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    /// The number of tokens of each kind, in the order of [`TokenKind::ALL`].
    pub(super) tokens: [Option<u64>; TokenKind::ALL.len()],
    pub(super) first_token_ns: Option<u64>,
}

/// A call together with the parts of it that a request has to count.
pub(in crate::walker) struct Addition {
    pub(in crate::walker) call: ModelCall,
    pub(super) parts: Parts,
}

/// A subset of what is counted for a model call: the call itself, its time to the first token, and
/// its tokens. The spans of a call can arrive in different requests, each of which counts the parts
/// that are new.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Parts {
    /// True if the call itself is included, with its duration.
    has_call: bool,
    has_first_token: bool,
    tokens: [u64; TokenKind::ALL.len()],
}

/// What a call adds to one of its groups, which is given by its family and dimensions.
pub(in crate::walker) struct GroupObservation {
    pub(in crate::walker) family: Family,
    pub(in crate::walker) dimensions: Labels,
    pub(in crate::walker) observation: Observation,
}

impl Parts {
    pub(super) fn all(usage: &Usage) -> Self {
        Parts {
            has_call: true,
            has_first_token: usage.first_token_ns.is_some(),
            tokens: TokenKind::ALL.map(|kind| usage.count(kind)),
        }
    }

    /// Subtracts `other`, which has to be a subset of these parts.
    pub(super) fn without(self, other: Parts) -> Self {
        Parts {
            has_call: self.has_call && !other.has_call,
            has_first_token: self.has_first_token && !other.has_first_token,
            tokens: std::array::from_fn(|at| self.tokens[at] - other.tokens[at]),
        }
    }
}

impl ModelCall {
    /// The memory of the call's service name, labels and error type, in bytes.
    pub(in crate::walker) fn text_bytes(&self) -> usize {
        self.service.len() + self.labels.bytes() + self.error_type.len()
    }

    /// Fills in the call's missing labels from another span's description of the same call.
    pub(super) fn complete_labels(&mut self, other: &ModelCall) {
        for (name, value) in other.labels.iter() {
            if self.labels.get(name).is_none() {
                self.labels.set(name, value);
            }
        }
        if self.has_failed && (self.error_type.is_empty() || other.error_type == RATE_LIMIT) {
            self.error_type.clone_from(&other.error_type);
        }
        if self.finish_reason.is_empty() {
            self.finish_reason = other.finish_reason;
        }
    }

    fn duration_ns(&self) -> u64 {
        self.end_ns.saturating_sub(self.start_ns)
    }

    /// The mean time for each output token, or `None` if the call failed or has none. The wait for
    /// the first token is excluded, unless the model was reasoning meanwhile.
    fn output_token_ns(&self) -> Option<u64> {
        if self.has_failed {
            return None;
        }
        let output = self.usage.count(TokenKind::Output);
        let (wait_ns, tokens) = match self.usage.first_token_ns {
            Some(wait_ns) if self.usage.count(TokenKind::Reasoning) == 0 => {
                (wait_ns, output.saturating_sub(1))
            }
            _ => (0, output),
        };
        self.duration_ns().checked_sub(wait_ns)?.checked_div(tokens)
    }
}

impl Usage {
    pub(super) fn count(&self, kind: TokenKind) -> u64 {
        self.tokens[kind as usize].unwrap_or(0)
    }

    pub(super) fn cached(&self) -> u64 {
        self.count(TokenKind::CacheRead) + self.count(TokenKind::CacheWrite)
    }

    /// Fills in missing token counts and times from another span's description of the same call. No
    /// number decreases.
    pub(super) fn complete(&mut self, other: &Usage) {
        let cached_before = self.cached();
        for (own, other) in self.tokens.iter_mut().zip(other.tokens) {
            // Some libraries report zero for what they do not know.
            *own = own.filter(|count| *count > 0).or(other).or(*own);
        }
        // An input without the numbers of the cache may also have lacked its tokens.
        if self.cached() > cached_before {
            let least = other.count(TokenKind::Input).max(self.cached());
            let input = &mut self.tokens[TokenKind::Input as usize];
            *input = (*input).max(Some(least));
        }
        self.first_token_ns = self.first_token_ns.or(other.first_token_ns);
    }
}

impl Addition {
    /// Returns what the call adds to each of its groups.
    pub(in crate::walker) fn observations(&self, layout: &Layout) -> Vec<GroupObservation> {
        let Addition { call, parts } = self;
        let weight = call.weight;
        let mut observations = Vec::new();
        let mut add_time = |time, dimensions, duration_ns| {
            let observation =
                Observation { weight, ..Observation::from_duration(layout, duration_ns) };
            observations.push(GroupObservation {
                family: Family::Model(time),
                dimensions,
                observation,
            });
        };
        if parts.has_call {
            let status = if call.has_failed { StatusCode::Error } else { StatusCode::Ok };
            let mut labels = call.labels.clone();
            labels.set(ModelLabel::STATUS, status.name());
            labels.set(ModelLabel::ERROR_TYPE, &call.error_type);
            labels.set(ModelLabel::FINISH_REASON, call.finish_reason);
            add_time(ModelTime::Call, labels, call.duration_ns());
            if let Some(time_ns) = call.output_token_ns() {
                add_time(ModelTime::OutputToken, call.labels.clone(), time_ns);
            }
        }
        if parts.has_first_token
            && let Some(time_ns) = call.usage.first_token_ns
        {
            add_time(ModelTime::FirstToken, call.labels.clone(), time_ns);
        }
        for (kind, count) in TokenKind::ALL.into_iter().zip(parts.tokens) {
            // A reported zero gives the series its first value.
            if count > 0 || (parts.has_call && call.usage.tokens[kind as usize].is_some()) {
                let value = Amount::from_whole(count).0;
                let observation = Observation { weight, bucket: None, value };
                observations.push(GroupObservation {
                    family: kind.family(),
                    dimensions: call.labels.clone(),
                    observation,
                });
            }
        }
        observations
    }
}
