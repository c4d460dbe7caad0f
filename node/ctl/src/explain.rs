//! `tributary ctl explain`. It reads a tenant's data, so it needs an API key of that tenant if the
//! core requires API keys.

use anyhow::Result;
use clap::Args;
use serde_json::Value;
use tributary_admin_proto::ExplainRequest;
use tributary_model::{escape_controls, rfc3339};
use tributary_time::Timestamp;

use crate::client::{Output, print_json};
use crate::rules::{TenantArgs, parse_time};

#[derive(Args)]
pub struct ExplainArgs {
    /// The service whose incidents and changes are shown, a database, queue or model, or the id of
    /// an incident [default: the incidents of all services]
    service: Option<String>,
    /// Start of the range: a duration before now, such as 6h, or a time such as
    /// 2026-01-02T15:04:05Z [default: an hour before the end]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    from: Option<Timestamp>,
    /// End of the range [default: now]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    to: Option<Timestamp>,
    /// Only the spans with these labels, such as '{region="eu-1"}'
    #[arg(long = "match", value_name = "LABELS")]
    labels: Option<String>,
    /// Compares the whole range with the range this much earlier, such as 1d
    #[arg(long, value_name = "DURATION")]
    offset: Option<String>,
    #[command(flatten)]
    tenant_args: TenantArgs,
}

pub(crate) async fn run(args: ExplainArgs) -> Result<()> {
    let ExplainArgs { service, from, to, labels, offset, tenant_args } = args;
    let TenantArgs { tenant, admin } = &tenant_args;
    let [start, end] = [from, to].map(|time| time.map(rfc3339::format));
    let given = [
        ("service", service.clone()),
        ("start", start),
        ("end", end),
        ("match", labels),
        ("offset", offset.clone()),
    ];
    let parameters =
        given.into_iter().filter_map(|(name, value)| Some((name.into(), value?))).collect();
    let request = tenant_args.request(ExplainRequest { tenant: tenant.clone(), parameters })?;
    let answer: Value =
        serde_json::from_str(&admin.call(async |core| core.explain(request).await).await?.json)?;
    let [incidents, causes] =
        ["incidents", "causes"].map(|list| answer[list].as_array().map_or(&[][..], Vec::as_slice));
    let service = service.as_deref().unwrap_or("any service");
    let named = incidents.iter().find(|incident| incident["id"] == service);
    let service = named.and_then(|incident| incident["service"].as_str()).unwrap_or(service);
    let time = |time_ms: &Value| time_ms.as_i64().map(Timestamp::from_ms).map(rfc3339::format);
    let text = |entry: &Value| escape_controls(entry["text"].as_str().unwrap_or_default());
    if let Some(offset) = offset
        && answer["offset"].is_null()
    {
        eprintln!(
            "There is no data {offset} earlier, so each change is compared with the time before it."
        );
    }
    match admin.output {
        Output::Json => print_json(&answer),
        Output::Table if !incidents.is_empty() || !causes.is_empty() => {
            for incident in incidents {
                let id = incident["id"].as_str().unwrap_or_default();
                let since = time(&incident["since"]).unwrap_or_default();
                let end = time(&incident["until"])
                    .map_or("goes on".into(), |until| format!("ended at {until}"));
                println!("The incident {id} began at {since}, and {end}.\n  {}", text(incident));
            }
            for cause in causes {
                println!(
                    "In the requests of {service} from {}: {}",
                    time(&cause["start"]).unwrap_or_default(),
                    text(cause)
                );
            }
        }
        Output::Table if answer["requests"] == 0.0 => {
            println!("The tenant {tenant} has no requests of {service} in this range.");
        }
        Output::Table => println!("Nothing in the requests of {service} differs from the usual."),
    }
    Ok(())
}
