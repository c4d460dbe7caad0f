//! The formatted text and the syntax tree of a query, for editors.

use serde_json::{Map, Value as Json, json};

use crate::error::Error;
use crate::parse::parse_for_display;

/// The query as Prometheus formats it: long expressions take several indented lines.
pub fn format_query(query: &str) -> Result<String, Error> {
    Ok(parse_for_display(query)?.prettify())
}

/// The syntax tree in the format of Prometheus's `parse_query`.
pub fn syntax_tree(query: &str) -> Result<Json, Error> {
    let tree = serde_json::to_value(parse_for_display(query)?);
    let mut tree = tree.map_err(|error| Error::Internal(error.to_string()))?;
    complete(&mut tree);
    Ok(tree)
}

/// Rewrites the parser's JSON of a syntax tree wherever it differs from that of Prometheus.
fn complete(node: &mut Json) {
    match node {
        Json::Object(fields) => {
            for field in fields.values_mut() {
                complete(field);
            }
            match fields.get("type").and_then(Json::as_str) {
                Some("vectorSelector" | "matrixSelector") => complete_selector(fields),
                Some("subquery") => {
                    add_nulls(fields, &["offsetExpr", "rangeExpr", "stepExpr"]);
                    if fields["step"].is_null() {
                        fields["step"] = 0.into();
                    }
                }
                Some("binaryExpr") if is_scalar(&fields["lhs"]) || is_scalar(&fields["rhs"]) => {
                    fields["matching"] = Json::Null;
                }
                // The parser leaves out what is usual.
                Some("binaryExpr") if fields["matching"].is_null() => {
                    fields["matching"] = json!({
                        "card": "one-to-one", "include": [], "labels": [], "on": false,
                        "fillValues": { "lhs": null, "rhs": null },
                    });
                }
                Some("call") => {
                    if let Some(function) = fields["func"].as_object_mut() {
                        function.retain(|name, value| name != "experimental" || *value == true);
                    }
                }
                _ => {}
            }
            // {"many-to-one": ["included"]}
            if let Some(Json::Object(card)) = fields.get("card").cloned()
                && let Some((name, included)) = card.into_iter().next()
            {
                fields.insert("card".into(), name.into());
                fields.insert("include".into(), included);
            }
        }
        Json::Array(nodes) => {
            for node in nodes {
                complete(node);
            }
        }
        _ => {}
    }
}

fn complete_selector(fields: &mut Map<String, Json>) {
    let name = fields.get("name").and_then(Json::as_str).unwrap_or_default().to_owned();
    if !name.is_empty()
        && let Some(Json::Array(matchers)) = fields.get_mut("matchers")
    {
        matchers.push(json!({ "name": "__name__", "type": "=", "value": name }));
    }
    fields.insert("name".into(), name.into());
    fields.insert("anchored".into(), false.into());
    fields.insert("smoothed".into(), false.into());
    add_nulls(fields, &["offsetExpr"]);
    if fields.contains_key("range") {
        add_nulls(fields, &["rangeExpr"]);
    }
}

fn add_nulls(fields: &mut Map<String, Json>, names: &[&str]) {
    fields.extend(names.iter().map(|name| ((*name).to_owned(), Json::Null)));
}

fn is_scalar(mut node: &Json) -> bool {
    loop {
        node = match node["type"].as_str() {
            Some("numberLiteral") => return true,
            Some("call") => return node["func"]["returnType"] == "scalar",
            Some("parenExpr" | "unaryExpr") => &node["expr"],
            Some("binaryExpr") if is_scalar(&node["lhs"]) => &node["rhs"],
            _ => return false,
        };
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::Limit;

    use super::*;

    #[test]
    fn short_queries_take_one_line_and_long_ones_several() {
        let formatted = |query: &str| format_query(query).expect("valid");
        assert_eq!(
            formatted("sum  by(a)(rate(b{c='d'}[ 5m ]))/2"),
            r#"sum by (a) (rate(b{c="d"}[5m])) / 2"#
        );
        let with_patterns = r#"topk(scalar(a{b=~"\\d"}), c{d!~"/{id}"})"#;
        assert_eq!(formatted(with_patterns), with_patterns);
        let long = "sum by (service_name) (rate(llm_traces_span_metrics_calls_total{region=\"north\"}[5m]))";
        let expected = format!("  {long}\n/\n  {long}");
        assert_eq!(formatted(&format!("{long}/{long}")), expected);
        assert_eq!(formatted(&expected), expected);
    }

    #[test]
    fn tree_has_the_fields_of_prometheus() {
        let tree = syntax_tree(r#"rate(a{b!="c"}[1m] offset 5s) > bool 2"#);
        let tree = tree.expect("valid");
        assert_eq!(
            (&tree["type"], &tree["op"], &tree["bool"]),
            (&json!("binaryExpr"), &json!(">"), &json!(true))
        );
        let selector = json!({
            "type": "matrixSelector", "name": "a", "range": 60_000, "offset": 5_000, "timestamp": null, "startOrEnd": null,
            "anchored": false, "smoothed": false, "offsetExpr": null, "rangeExpr": null,
            "matchers": [
                { "name": "b", "type": "!=", "value": "c" },
                { "name": "__name__", "type": "=", "value": "a" },
            ],
        });
        assert_eq!((&tree["lhs"]["args"][0], &tree["matching"]), (&selector, &Json::Null));
        for (query, card) in [("sum(a) / sum(b)", "one-to-one"), ("a and b", "many-to-many")] {
            let tree = syntax_tree(query).expect("valid");
            assert_eq!(tree["matching"]["card"], card, "{query}");
        }
        let tree = syntax_tree("{b=\"c\"} * on(x) group_left(z) d");
        let tree = tree.expect("valid");
        assert_eq!(tree["lhs"]["name"], "");
        let matching = json!({
            "card": "many-to-one", "include": ["z"], "labels": ["x"], "on": true,
            "fillValues": { "lhs": null, "rhs": null },
        });
        assert_eq!(tree["matching"], matching);
    }

    /// The stack of the test is that of a worker thread.
    #[test]
    fn largest_queries_within_the_limits_are_formatted() {
        let [nesting, operators] =
            [Limit::QUERY_NESTING, Limit::QUERY_OPERATORS].map(|limit| limit.allowed);
        let chain = "a+".repeat(operators) + "a";
        let deep = format!("{}{chain}{}", "sum(".repeat(nesting), ")".repeat(nesting));
        assert!(format_query(&deep).expect("valid").contains("sum("));
        assert_eq!(syntax_tree(&deep).expect("valid")["type"], "aggregation");
    }
}
