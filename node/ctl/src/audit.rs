//! `tributary ctl audit`.

use anyhow::Result;
use clap::Args;
use serde_json::json;
use tributary_admin_proto::{AuditEntry, ListAuditRequest};
use tributary_model::{Duration, rfc3339};
use tributary_proto::{Clock, SystemClock};

use crate::client::{AdminArgs, Output, print_json};
use crate::table::{printable, table};

#[derive(Args)]
pub struct AuditArgs {
    /// Only the records that concern this tenant
    #[arg(long)]
    tenant: Option<String>,
    /// Only the records with this text in their actor, address, action or details
    #[arg(long, value_name = "TEXT")]
    search: Option<String>,
    /// Only the records of this last period, such as 7d
    #[arg(long, value_name = "DURATION")]
    since: Option<Duration>,
    /// The number of records, or 0 for all
    #[arg(long, default_value_t = 50)]
    limit: u64,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(
    AuditArgs { tenant, search, since, limit, admin }: AuditArgs,
) -> Result<()> {
    let request = ListAuditRequest {
        tenant: tenant.unwrap_or_default(),
        search: search.unwrap_or_default(),
        since_ms: since.map_or(0, |since| SystemClock.now_ms() - since.as_ms() as i64),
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
    [rfc3339::format(time_ms), actor, address, action, tenant, outcome, details]
        .map(|cell| if cell.is_empty() { "-".into() } else { printable(&cell) })
}
