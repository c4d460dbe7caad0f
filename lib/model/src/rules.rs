//! Span processing: the steps that rename spans or drop them. A walker applies them when it first meets a group, and caches the result.
//!
//! The order is: names by convention, the first renaming that matches, and then the filters, which see the new name.

use std::collections::BTreeMap;

use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

use crate::group::{Group, SpanKind};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpanProcessing {
    /// Whether the spans of HTTP, RPC and database calls get the names that OpenTelemetry's conventions give them.
    pub name_by_conventions: bool,
    pub rename: Vec<Rename>,
    pub leave_out: Vec<SpanFilter>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rename {
    /// A regular expression for the whole name.
    pub from: String,
    /// The new name, in which `${1}` or `${name}` stands for a group of the expression.
    pub to: String,
}

/// Regular expressions, all of which have to match a span. An attribute that is absent counts as empty text.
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

/// The attributes from which conventional names are made.
const CONVENTIONS: [&str; 8] = [
    "http.request.method",
    "http.method",
    "http.route",
    "url.template",
    "rpc.service",
    "rpc.method",
    "db.operation.name",
    "db.collection.name",
];
/// The most memory that one compiled expression may take, in bytes.
const MAX_REGEX_BYTES: usize = 1 << 20;

impl SpanProcessing {
    /// Compiles a regular expression so that it has to match a whole text, as in PromQL.
    pub fn compile(pattern: &str) -> Result<Regex, regex::Error> {
        let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(MAX_REGEX_BYTES).build();
        // Inside the brackets, `a)|(b` would be valid.
        build(pattern).and_then(|_| build(&format!("^(?s:{pattern})$")))
    }

    /// The attributes that span processing reads. They may repeat.
    pub(crate) fn attributes(&self) -> impl Iterator<Item = &str> {
        let of_filters = self.leave_out.iter().flat_map(|filter| filter.attributes.keys());
        let of_conventions = CONVENTIONS.into_iter().filter(|_| self.name_by_conventions);
        of_conventions.chain(of_filters.map(String::as_str))
    }
}

#[derive(Debug)]
pub(crate) struct CompiledProcessing {
    name_by_conventions: bool,
    rename: Vec<(Regex, String)>,
    leave_out: Vec<Vec<(Subject, Regex)>>,
}

/// What a condition of a filter looks at.
#[derive(Debug)]
enum Subject {
    Service,
    SpanName,
    Attribute(String),
}

impl CompiledProcessing {
    /// The expressions must have been checked with [`SpanProcessing::compile`].
    pub(crate) fn new(rules: &SpanProcessing) -> Self {
        let compile =
            |pattern: &str| SpanProcessing::compile(pattern).expect("the patterns were checked");
        let conditions = |filter: &SpanFilter| {
            let fields =
                [(Subject::Service, &filter.service), (Subject::SpanName, &filter.span_name)];
            let fields = fields
                .into_iter()
                .filter_map(|(subject, pattern)| Some((subject, pattern.as_ref()?)));
            let attributes = filter
                .attributes
                .iter()
                .map(|(name, pattern)| (Subject::Attribute(name.clone()), pattern));
            fields.chain(attributes).map(|(subject, pattern)| (subject, compile(pattern))).collect()
        };
        CompiledProcessing {
            name_by_conventions: rules.name_by_conventions,
            rename: rules
                .rename
                .iter()
                .map(|rule| (compile(&rule.from), rule.to.clone()))
                .collect(),
            leave_out: rules.leave_out.iter().map(conditions).collect(),
        }
    }

    /// Renames a group whose dimensions include the attributes that span processing reads.
    pub(crate) fn rename(&self, group: &mut Group) {
        if self.name_by_conventions
            && let Some(name) = conventional_name(group)
        {
            group.span_name = name;
        }
        if let Some((from, to)) =
            self.rename.iter().find(|(from, _)| from.is_match(&group.span_name))
        {
            group.span_name = from.replace(&group.span_name, to).into_owned();
        }
    }

    pub(crate) fn leaves_out(&self, group: &Group) -> bool {
        let is_met = |(subject, pattern): &(Subject, Regex)| {
            pattern.is_match(match subject {
                Subject::Service => &group.service,
                Subject::SpanName => &group.span_name,
                Subject::Attribute(name) => group.dimensions.get(name).unwrap_or_default(),
            })
        };
        self.leave_out.iter().any(|conditions| conditions.iter().all(is_met))
    }
}

/// Only the two ends of a call are renamed: spans inside a server, such as those of its middleware, often have the route too.
fn conventional_name(group: &Group) -> Option<String> {
    if !matches!(group.kind, SpanKind::Server | SpanKind::Client) {
        return None;
    }
    let [method, old_method, route, template, rpc_service, rpc_method, operation, collection] =
        CONVENTIONS.map(|name| group.dimensions.get(name).filter(|value| !value.is_empty()));
    let with_target = |verb: &str, target: Option<&str>| {
        target.map_or_else(|| verb.to_owned(), |target| format!("{verb} {target}"))
    };
    let rpc = || Some(format!("{}/{}", rpc_service?, rpc_method?));
    let database = || Some(with_target(operation?, collection));
    let http = || {
        let method = method.or(old_method)?;
        Some(with_target(if method == "_OTHER" { "HTTP" } else { method }, route.or(template)))
    };
    // Calls of RPCs and databases may run over HTTP.
    rpc().or_else(database).or_else(http)
}
