//! Span processing: the steps that rename spans or drop them. A walker applies them when it first
//! meets a group, and caches the result.
//!
//! The order is: names by convention, the first renaming that matches, and then the filters, which
//! see the new name.

use std::collections::BTreeMap;

use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

/// The attributes that become labels unless others are configured. They name the causes of most
/// incidents, and have few values.
pub const DEFAULT_DIMENSIONS: [&str; 4] =
    ["service.version", "deployment.environment.name", "error.type", "gen_ai.request.model"];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpanProcessing {
    /// Whether the spans of HTTP, RPC and database calls get the names that OpenTelemetry's
    /// conventions give them.
    pub name_by_conventions: bool,
    pub rename: Vec<Rename>,
    pub drop: Vec<SpanFilter>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rename {
    /// A regular expression for the whole name.
    pub from: String,
    /// The new name, in which `${1}` or `${name}` stands for a group of the expression.
    pub to: String,
}

/// Regular expressions, all of which have to match a span. An attribute that is absent counts as
/// empty text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SpanFilter {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub span_name: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
}

/// The most memory that one compiled expression may take, in bytes.
const MAX_REGEX_BYTES: usize = 1 << 20;

impl SpanProcessing {
    /// Compiles a regular expression so that it has to match a whole text, as in PromQL.
    pub fn compile(pattern: &str) -> Result<Regex, regex::Error> {
        let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(MAX_REGEX_BYTES).build();
        // Inside the brackets, `a)|(b` would be valid.
        build(pattern).and_then(|_| build(&format!("^(?s:{pattern})$")))
    }
}
