//! `tributary ctl cardinality`.

use anyhow::Result;
use clap::Args;
use serde_json::json;
use tributary_admin_proto::{CardinalityReport, CardinalityRow, GetCardinalityRequest, LimitUse};

use crate::client::{Output, print_json};
use crate::rules::TenantArgs;
use crate::table::{printable, size, table};

#[derive(Args)]
pub struct CardinalityArgs {
    /// The number of rows in each table
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
    #[command(flatten)]
    tenant_args: TenantArgs,
}

pub(crate) async fn run(CardinalityArgs { limit, tenant_args }: CardinalityArgs) -> Result<()> {
    let request = GetCardinalityRequest { tenant: tenant_args.tenant, max_rows: limit };
    let report = tenant_args.admin.call(async |core| core.get_cardinality(request).await).await?;
    if !report.is_exact {
        eprintln!("Warning: some shards were not counted, or twice: see 'tributary ctl status'.");
    }
    match tenant_args.admin.output {
        Output::Json => print_json(&json!(report)),
        Output::Table => print_tables(report),
    }
    Ok(())
}

fn print_tables(CardinalityReport { total, services, metrics, labels, .. }: CardinalityReport) {
    let total = total.unwrap_or_default();
    let CardinalityRow { name, label_sets, label_sets_yesterday, series, .. } = &total;
    println!(
        "The tenant {name} has had {label_sets} label sets since midnight UTC, and {label_sets_yesterday} yesterday."
    );
    println!(
        "Those of today are {series} series. So far, {} of their data has moved from memory to disk.",
        size(total.bytes)
    );
    for LimitUse { name, used, limit } in &total.limits {
        println!("They use {used} of {limit} of the limit {name}.");
    }
    for (title, rows) in [("SERVICE", services), ("METRIC", metrics), ("LABEL", labels)] {
        let header =
            [title, "LABEL SETS", "SERIES", "DISK", "MOST VALUES", "LIMITS", "REDUCE WITH"];
        let rows = rows.iter().map(|row| cells(row, total.bytes));
        print!("\n{}", table([header.map(str::to_owned)].into_iter().chain(rows).collect()));
    }
    println!("\nThe numbers in brackets are the growth since yesterday.");
}

fn cells(row: &CardinalityRow, total_bytes: u64) -> [String; 7] {
    let growth = |now: u64, before: u64| format!("{now} ({:+})", now as i64 - before as i64);
    let percent = |part: u64, whole: u64| format!("{:.0} %", 100.0 * part as f64 / whole as f64);
    let limits = row
        .limits
        .iter()
        .map(|limit| format!("{} {}", limit.name, percent(limit.used, limit.limit)));
    let overflow = row.has_overflow.then(|| "overflow".into());
    let mut values = growth(row.values, row.values_yesterday);
    if row.label != row.name {
        values = format!("{} {values}", row.label);
    }
    [
        printable(&row.name),
        growth(row.label_sets, row.label_sets_yesterday),
        row.series.to_string(),
        if total_bytes == 0 { "-".into() } else { percent(row.bytes, total_bytes) },
        if row.label.is_empty() { "-".into() } else { values },
        limits.chain(overflow).collect::<Vec<_>>().join(", "),
        row.setting.clone(),
    ]
}
