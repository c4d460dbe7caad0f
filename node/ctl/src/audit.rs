//! `tributary ctl audit`.

use anyhow::Result;
use clap::Args;
use serde_json::json;
use tributary_admin_proto::{AuditEntry, ListAuditRequest};
use tributary_model::rfc3339;
use tributary_time::Timestamp;

use crate::client::{AdminArgs, Output, print_json};
use crate::rules::parse_time;
use crate::table::{printable, table};

#[derive(Args)]
pub struct AuditArgs {
    /// Only the records that concern this tenant
    #[arg(long)]
    tenant: Option<String>,
    /// Only the records with this text in their actor, address, action or details
    #[arg(long, value_name = "TEXT")]
    search: Option<String>,
    /// Start of the range: a duration before now, such as 7d, or a time such as
    /// 2026-01-02T15:04:05Z
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    from: Option<Timestamp>,
    /// The number of records, or 0 for all
    #[arg(long, default_value_t = 50)]
    limit: u64,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(AuditArgs { tenant, search, from, limit, admin }: AuditArgs) -> Result<()> {
    let request = ListAuditRequest {
        tenant: tenant.unwrap_or_default(),
        search: search.unwrap_or_default(),
        since_ms: from.unwrap_or_default().as_ms(),
        limit,
    };
    let records = admin.call(async |core| core.list_audit(request).await).await?.records;
    match admin.output {
        Output::Json => print_json(&json!(records)),
        Output::Table if records.is_empty() => println!("The audit log has no such record."),
        Output::Table => {
            let head = ["TIME", "ACTOR", "ADDRESS", "ACTION", "TENANT", "OUTCOME", "DETAILS"];
            let rows = [head.map(String::from)].into_iter().chain(records.into_iter().map(row));
            print!("{}", table(rows.collect()));
        }
    }
    Ok(())
}

fn row(record: AuditEntry) -> [String; 7] {
    let AuditEntry { time_ms, actor, address, action, tenant, details, outcome, error } = record;
    let details = if error.is_empty() { details } else { format!("{details} ({error})") };
    [rfc3339::format(Timestamp::from_ms(time_ms)), actor, address, action, tenant, outcome, details]
        .map(|cell| if cell.is_empty() { "-".into() } else { printable(&cell) })
}
