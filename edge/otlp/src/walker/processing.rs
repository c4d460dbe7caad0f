//! Applies a tenant's span processing to a group: names by convention, replacements, renamings
//! and filters.

use std::collections::BTreeMap;

use regex::Regex;
use tributary_model::{Group, SpanFilter, SpanKind, SpanProcessing, StatusCode};

use super::slow_path::MAX_ATTRIBUTE_BYTES;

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

#[derive(Debug)]
pub(crate) struct CompiledProcessing {
    name_by_conventions: bool,
    replace: Vec<(Regex, String)>,
    rename: Vec<(Regex, String)>,
    drop: Vec<CompiledFilter>,
    defaults: BTreeMap<String, String>,
    /// For each of [`SpanProcessing::EXCLUDABLE`], whether it is excluded.
    excluded: [bool; 3],
}

#[derive(Debug)]
pub(crate) struct CompiledFilter(Vec<(Subject, Regex)>);

/// The part of a span that a filter's condition tests.
#[derive(Debug)]
enum Subject {
    Service,
    SpanName,
    Kind,
    Attribute(String),
}

impl CompiledProcessing {
    /// Compiles the rules, whose expressions must have been checked with
    /// [`SpanProcessing::compile`].
    pub(crate) fn new(rules: &SpanProcessing) -> Self {
        let is_excluded = |field| rules.exclude_dimensions.iter().any(|name| name == field);
        CompiledProcessing {
            name_by_conventions: rules.name_by_conventions,
            replace: rules
                .replace
                .iter()
                .map(|rule| {
                    let pattern = SpanProcessing::compile_unanchored(&rule.pattern);
                    (pattern.expect("the patterns were checked"), rule.with.clone())
                })
                .collect(),
            defaults: rules.dimension_defaults.clone(),
            excluded: SpanProcessing::EXCLUDABLE.map(is_excluded),
            rename: rules
                .rename
                .iter()
                .map(|rule| (compile(&rule.from), rule.to.clone()))
                .collect(),
            drop: rules.drop.iter().map(CompiledFilter::new).collect(),
        }
    }

    /// Rewrites a group's span name: first by OpenTelemetry's conventions if that is enabled, then
    /// by all replacements, and then by the first renaming that matches. The group's dimensions
    /// must include the attributes that span processing reads.
    pub(crate) fn rename(&self, group: &mut Group) {
        if self.name_by_conventions
            && let Some(name) = conventional_name(group)
        {
            group.span_name = name;
        }
        for (pattern, with) in &self.replace {
            group.span_name = replaced(&group.span_name, pattern, with);
        }
        if let Some((from, to)) =
            self.rename.iter().find(|(from, _)| from.is_match(&group.span_name))
        {
            group.span_name = from.replace(&group.span_name, to).into_owned();
        }
    }

    pub(crate) fn leaves_out(&self, group: &Group) -> bool {
        self.drop.iter().any(|filter| filter.matches(group))
    }

    pub(crate) fn add_defaults(&self, group: &mut Group) {
        for (name, value) in &self.defaults {
            if group.dimensions.get(name).is_none() {
                group.dimensions.set(name, value);
            }
        }
    }

    /// Resets a group's span name, kind and status, as far as `exclude_dimensions` lists them, so
    /// that they no longer tell groups apart.
    pub(crate) fn exclude(&self, group: &mut Group) {
        let [name, kind, status] = self.excluded;
        if name {
            group.span_name.clear();
        }
        if kind {
            group.kind = SpanKind::Unspecified;
        }
        if status {
            group.status = StatusCode::Unset;
        }
    }
}

impl CompiledFilter {
    pub(crate) fn new(filter: &SpanFilter) -> Self {
        let fields = [
            (Subject::Service, &filter.service),
            (Subject::SpanName, &filter.span_name),
            (Subject::Kind, &filter.span_kind),
        ];
        let fields =
            fields.into_iter().filter_map(|(subject, pattern)| Some((subject, pattern.as_ref()?)));
        let attributes = filter
            .attributes
            .iter()
            .map(|(name, pattern)| (Subject::Attribute(name.clone()), pattern));
        CompiledFilter(
            fields
                .chain(attributes)
                .map(|(subject, pattern)| (subject, compile(pattern)))
                .collect(),
        )
    }

    /// Whether a group meets all conditions of the filter. The group's dimensions must include the
    /// attributes that the filter reads.
    pub(crate) fn matches(&self, group: &Group) -> bool {
        let is_met = |(subject, pattern): &(Subject, Regex)| {
            pattern.is_match(match subject {
                Subject::Service => &group.service,
                Subject::SpanName => &group.span_name,
                Subject::Kind => group.kind.name(),
                Subject::Attribute(name) => group.dimensions.get(name).unwrap_or_default(),
            })
        };
        self.0.iter().all(is_met)
    }
}

/// Replaces all matches of `pattern` in a span name. The result is truncated to
/// `MAX_ATTRIBUTE_BYTES`, since each replacement could multiply the length.
fn replaced(name: &str, pattern: &Regex, with: &str) -> String {
    let mut result = String::new();
    let mut copied = 0;
    for found in pattern.captures_iter(name) {
        result.push_str(&name[copied..found.get_match().start()]);
        found.expand(with, &mut result);
        copied = found.get_match().end();
        if result.len() > MAX_ATTRIBUTE_BYTES {
            break;
        }
    }
    result.push_str(&name[copied..]);
    result.truncate(result.floor_char_boundary(MAX_ATTRIBUTE_BYTES));
    result
}

fn compile(pattern: &str) -> Regex {
    SpanProcessing::compile(pattern).expect("the patterns were checked")
}

/// Builds a span name from the attributes of OpenTelemetry's conventions, such as `GET /user/{id}`.
/// Only server and client spans get one: spans inside a server, such as those of its middleware,
/// often have the route too.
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

/// The attributes that span processing reads. They may repeat.
pub(crate) fn attributes(rules: &SpanProcessing) -> impl Iterator<Item = &str> {
    let filter_keys = rules.drop.iter().flat_map(|filter| filter.attributes.keys());
    let convention_keys: &[&str] = if rules.name_by_conventions { &CONVENTIONS } else { &[] };
    convention_keys.iter().copied().chain(filter_keys.map(String::as_str))
}
