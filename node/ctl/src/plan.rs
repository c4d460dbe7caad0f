//! `tributary ctl plan`. It reads a tenant's data, so it needs an API key of that tenant if the
//! core requires API keys.

use anyhow::Result;
use clap::Args;
use serde_json::Value;
use tributary_admin_proto::PlanQueryRequest;
use tributary_model::{escape_controls, rfc3339};
use tributary_runtime::{Clock, SystemClock};
use tributary_time::Timestamp;

use crate::client::{Output, print_json};
use crate::rules::{TenantArgs, parse_time};
use crate::table::size;

/// The kinds of values that a read may have decoded: the field in its `counts`, and the name that
/// is printed.
const DECODED: [(&str, &str); 7] = [
    ("windows", "windows"),
    ("minuteCounts", "one-minute counts"),
    ("fiveMinuteSums", "five-minute sums"),
    ("hourSums", "sums of hours or days"),
    ("minuteRollups", "minute rollups"),
    ("hourRollups", "hourly rollups"),
    ("samples", "stored samples"),
];

#[derive(Args)]
pub struct PlanArgs {
    /// The query, in PromQL
    query: String,
    /// Runs a range query from this time on: a duration before now, such as 6h, or a time such as
    /// 2026-01-02T15:04:05Z [default: an instant query]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    from: Option<Timestamp>,
    /// The end of the range, or the time of an instant query [default: now]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    to: Option<Timestamp>,
    /// The time between two points of a range query
    #[arg(long, value_name = "DURATION", default_value = "1m", requires = "from")]
    step: String,
    #[command(flatten)]
    tenant_args: TenantArgs,
}

pub(crate) async fn run(PlanArgs { query, from, to, step, tenant_args }: PlanArgs) -> Result<()> {
    let end = rfc3339::format(to.unwrap_or_else(|| SystemClock.now()));
    let mut parameters = vec![("query", query)];
    match from {
        Some(from) => {
            parameters.extend([("start", rfc3339::format(from)), ("end", end), ("step", step)]);
        }
        None => parameters.push(("time", end)),
    }
    let parameters = parameters.into_iter().map(|(name, value)| (name.into(), value)).collect();
    let request =
        tenant_args.request(PlanQueryRequest { tenant: tenant_args.tenant.clone(), parameters })?;
    let planned = tenant_args.admin.call(async |core| core.plan_query(request).await).await?;
    let stats: Value = serde_json::from_str(&planned.json)?;
    match tenant_args.admin.output {
        Output::Json => print_json(&stats),
        Output::Table => {
            for line in lines(&stats) {
                println!("{}", escape_controls(&line));
            }
        }
    }
    Ok(())
}

/// Formats a query's plan: one line for each step. Below each scan are the operators that its
/// selector was resolved to, and what they have read.
fn lines(stats: &Value) -> Vec<String> {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let reads = list(&stats["report"]["reads"]);
    let mut lines = Vec::new();
    for step in list(&stats["plan"]) {
        let indent = indentation(&step);
        lines.push(format!("{indent}{}", text(&step)));
        let is_own = |read: &&Value| read["scan"].is_number() && read["scan"] == step["scan"];
        if let Some(read) = reads.iter().find(is_own) {
            for operator in list(&read["operators"]) {
                lines.push(format!("{indent}  | {}{}", indentation(&operator), text(&operator)));
            }
            lines.push(format!("{indent}  > {}", summary(read)));
            lines.extend(read["reason"].as_str().map(|reason| format!("{indent}  > {reason}")));
        }
    }
    lines.push(format!("In all: {}", summary(&stats["report"])));
    lines
}

/// The indentation of a step or an operator.
fn indentation(node: &Value) -> String {
    "  ".repeat(node["depth"].as_u64().unwrap_or(0) as usize)
}

fn text(node: &Value) -> &str {
    node["text"].as_str().unwrap_or_default()
}

/// Formats the statistics of one read, or of a whole query, as a line: its duration, the values
/// that it has decoded, and the bytes that it has read.
fn summary(read: &Value) -> String {
    let count = |field: &str| read["counts"][field].as_u64().unwrap_or(0);
    let mut parts = vec![format!("{:.1} ms", 1000.0 * read["seconds"].as_f64().unwrap_or(0.0))];
    parts.extend(read["source"].as_str().map(|source| format!("{} {source}", count("labelSets"))));
    let decoded = DECODED.iter().filter(|(field, _)| count(field) > 0);
    parts.extend(decoded.map(|(field, name)| format!("{} {name}", count(field))));
    parts.push(format!("{} from the tables", size(count("bytes"))));
    parts.push(format!("{} from memory", size(count("headBytes"))));
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn operators_are_indented_below_their_scan() {
        let operators = json!([{ "depth": 0, "text": "union" }, { "depth": 1, "text": "leaf" }]);
        let stats = json!({
            "plan": [{ "depth": 0, "text": "abs" }, { "depth": 1, "text": "scan up", "scan": 1 }],
            "report": { "reads": [{ "scan": 1, "operators": operators }] },
        });
        assert_eq!(lines(&stats)[..4], ["abs", "  scan up", "    | union", "    |   leaf"]);
    }
}
