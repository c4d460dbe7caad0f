//! Finds the PromQL queries in Grafana dashboards and in rule files.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;

use anyhow::{Context, Result};
use regex::{Captures, Regex};
use serde_json::Value;
use tributary_query::Steps;
use tributary_rules::parse_file;

use crate::rule_files::read_file;

/// Matches a reference to a dashboard's variable: `$name`, `${name}`, `${name:format}` or
/// `[[name]]`.
static VARIABLE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\$(\w+)|\$\{(\w+)(?::(\w+))?\}|\[\[(\w+)\]\]").expect("the pattern is valid")
});

pub(super) struct Query {
    pub(super) file: String,
    /// The title of the query's panel, or the name of its rule.
    pub(super) name: String,
    pub(super) text: String,
}

/// The texts that take the place of a dashboard's variables.
#[derive(Clone)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Creates the variables from the values that the user has given, and those of Grafana's
    /// built-in variables.
    pub(super) fn new(given: Vec<(&str, &str)>, steps: Steps) -> Self {
        let step_s = steps.step.as_secs();
        let range_s = (steps.end - steps.start).as_secs();
        let own = [
            ("__interval", format!("{step_s}s")),
            ("__interval_ms", steps.step.as_ms().to_string()),
            ("__rate_interval", format!("{}s", step_s.max(300))),
            ("__range", format!("{range_s}s")),
            ("__range_s", range_s.to_string()),
            ("__range_ms", (range_s * 1000).to_string()),
        ];
        let given = given.into_iter().map(|(name, value)| (name, value.to_owned()));
        Variables(own.into_iter().chain(given).map(|(name, value)| (name.into(), value)).collect())
    }

    /// Adds the values that were saved with a dashboard.
    fn with_saved(mut self, dashboard: &Value) -> Self {
        for variable in dashboard["templating"]["list"].as_array().into_iter().flatten() {
            let name = variable["name"].as_str().unwrap_or_default();
            self.0.entry(name.into()).or_insert_with(|| saved_value(variable));
        }
        self
    }

    /// Replaces the variables in a query by their values. An unknown variable stays, since
    /// `label_replace` has the same syntax.
    fn fill(&self, query: &str) -> String {
        let value = |found: &Captures<'_>| {
            let name = [1, 2, 4].into_iter().find_map(|group| found.get(group));
            let value = name.and_then(|name| self.0.get(name.as_str()));
            value.cloned().unwrap_or_else(|| found[0].to_owned())
        };
        VARIABLE.replace_all(query, value).into_owned()
    }
}

fn saved_value(variable: &Value) -> String {
    let current = &variable["current"]["value"];
    let values = current.as_array().map_or(std::slice::from_ref(current), Vec::as_slice);
    let values: Vec<_> = values.iter().filter_map(Value::as_str).collect();
    let is_pattern = variable["multi"] == true || variable["includeAll"] == true;
    match values[..] {
        [] if !is_pattern && variable["type"] != "query" => {
            variable["query"].as_str().unwrap_or_default().into()
        }
        [] | ["$__all"] => variable["allValue"]
            .as_str()
            .filter(|pattern| !pattern.is_empty())
            .unwrap_or(".*")
            .into(),
        [value] if !is_pattern => value.into(),
        // The pattern stands in a string of PromQL, whose backslashes are escaped once more.
        _ => {
            let escape =
                |value: &&str| regex::escape(value).replace(r"\-", "-").replace('\\', r"\\");
            let pattern = values.iter().map(escape).collect::<Vec<_>>().join("|");
            if values.len() > 1 { format!("({pattern})") } else { pattern }
        }
    }
}

pub(super) fn read(path: &Path, variables: &Variables) -> Result<Vec<Query>> {
    let file = read_file(path)?;
    let mut found = Vec::new();
    if path.extension().is_some_and(|extension| extension == "json") {
        let root: Value = serde_json::from_str(&file.text)
            .with_context(|| format!("{} is not JSON", file.name))?;
        // Grafana's API puts a dashboard beside its metadata.
        let dashboard = root.get("dashboard").unwrap_or(&root);
        let variables = variables.clone().with_saved(dashboard);
        visit(dashboard, "", true, &mut |title, query| {
            found.push((title.to_owned(), variables.fill(query)));
        });
    } else {
        let rules = parse_file(&file.name, &file.text)?.into_iter().flat_map(|group| group.rules);
        found.extend(rules.map(|rule| (rule.name, rule.query)));
    }
    Ok(found
        .into_iter()
        .map(|(name, text)| Query { file: file.name.clone(), name, text })
        .collect())
}

/// Passes each PromQL query in a part of a dashboard to `take`, with the title of its panel. A part
/// without a title or a data source of its own inherits `title` and `is_promql`.
fn visit(part: &Value, title: &str, is_promql: bool, take: &mut impl FnMut(&str, &str)) {
    let title = part["title"].as_str().unwrap_or(title);
    let is_promql = match part["datasource"]["type"].as_str() {
        Some(kind) => kind.contains("prometheus") || kind.contains("metrics-datasource"),
        None => is_promql,
    };
    if let Some(query) = part["expr"].as_str().filter(|query| is_promql && !query.trim().is_empty())
    {
        take(title, query);
    }
    let fields = part.as_object().into_iter().flat_map(|object| object.values());
    for below in fields.chain(part.as_array().into_iter().flatten()) {
        visit(below, title, is_promql, take);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tributary_time::{Millis, Timestamp};

    use super::*;

    #[test]
    fn variables_get_their_saved_values_unless_others_are_given() {
        let list = json!([
            { "name": "one", "current": { "value": "cart.v2" } },
            { "name": "some", "multi": true, "current": { "value": ["a-1", "b.2"] } },
            { "name": "all", "includeAll": true, "current": { "value": "$__all" } },
            { "name": "given", "current": { "value": "saved" } },
        ]);
        let steps =
            Steps { start: Timestamp::EPOCH, end: Timestamp::from_secs(900), step: Millis::MINUTE };
        let variables = Variables::new(vec![("given", "mine")], steps);
        let variables = variables.with_saved(&json!({ "templating": { "list": list } }));
        assert_eq!(
            variables.fill("$one ${some} ${all:regex} [[given]] $__rate_interval $__range $1"),
            r"cart.v2 (a-1|b\\.2) .* mine 300s 900s $1"
        );
    }

    #[test]
    fn queries_of_other_data_sources_are_left_out() {
        let logs = json!({ "title": "Logs", "datasource": { "type": "loki" }, "targets": [{ "expr": "{a='b'}" }] });
        let row = json!({ "title": "Row", "panels": [{ "title": "Rate", "targets": [{ "expr": "up" }] }] });
        let mut found = Vec::new();
        visit(&json!({ "panels": [logs, row] }), "", true, &mut |title, query| {
            found.push(format!("{title} {query}"));
        });
        assert_eq!(found, ["Rate up"]);
    }
}
