//! Span processing: the steps that rename spans or drop them. A walker applies them when it first
//! meets a group, and caches the result.
//!
//! The order is: names by convention, all replacements, the first renaming that matches, and then
//! the filters, which see the new name. Excluded fields and default values come last.

use std::collections::BTreeMap;

use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

/// The attributes that become labels unless others are configured. They name the causes of most
/// incidents, and have few values.
pub const DEFAULT_DIMENSIONS: [&str; 4] =
    ["service.version", "deployment.environment.name", "error.type", "gen_ai.request.model"];

/// The most dimensions that a span can have.
pub const MAX_DIMENSIONS: usize = 48;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpanProcessing {
    /// Whether the spans of HTTP, RPC and database calls get the names that OpenTelemetry's
    /// conventions give them.
    pub name_by_conventions: bool,
    pub replace: Vec<Replacement>,
    pub rename: Vec<Rename>,
    pub drop: Vec<SpanFilter>,
    /// [Globs](Self::glob_pattern) for the names of further attributes that become dimensions.
    pub dimension_globs: Vec<String>,
    /// The values of dimensions for the spans that lack their attributes.
    pub dimension_defaults: BTreeMap<String, String>,
    /// The span fields that are dropped from all groups, so that spans are not told apart by them:
    /// some of [`Self::EXCLUDABLE`].
    pub exclude_dimensions: Vec<String>,
}

/// Replaces each match in a span's name. Each replacement gets the result of the one before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Replacement {
    /// A regular expression for a part of the name.
    pub pattern: String,
    /// The new text, in which `${1}` or `${name}` stands for a group of the expression.
    pub with: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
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
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct SpanFilter {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub span_name: Option<String>,
    /// It is compared with the value of the label, such as `SPAN_KIND_SERVER`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub span_kind: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
}

/// The most memory that one compiled expression may take, in bytes.
const MAX_REGEX_BYTES: usize = 1 << 20;

impl SpanProcessing {
    /// The fields of a span that can be excluded, by their names in the Collector's configuration.
    pub const EXCLUDABLE: [&str; 3] = ["span.name", "span.kind", "status.code"];

    /// Compiles a regular expression so that it has to match a whole text, as in PromQL.
    pub fn compile(pattern: &str) -> Result<Regex, regex::Error> {
        // Inside the brackets, `a)|(b` would be valid.
        Self::compile_unanchored(pattern)?;
        Self::compile_unanchored(&format!("^(?s:{pattern})$"))
    }

    pub fn compile_unanchored(pattern: &str) -> Result<Regex, regex::Error> {
        RegexBuilder::new(pattern).size_limit(MAX_REGEX_BYTES).build()
    }

    /// The regular expression for a glob of attribute names. As in the Collector, `*` and `?` match
    /// no dot, and `**` matches anything.
    pub fn glob_pattern(glob: &str) -> String {
        let escaped = regex::escape(glob);
        escaped.replace(r"\*\*", ".*").replace(r"\*", "[^.]*").replace(r"\?", "[^.]")
    }

    /// Whether this span processing uses a feature that release 0.1.0 does not know, and so needs
    /// format level 2.
    pub fn needs_level_2(&self) -> bool {
        !self.replace.is_empty()
            || !self.dimension_globs.is_empty()
            || !self.dimension_defaults.is_empty()
            || !self.exclude_dimensions.is_empty()
            || self.drop.iter().any(|filter| filter.span_kind.is_some())
    }
}
