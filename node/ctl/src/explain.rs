//! `tributary ctl explain`. It reads a tenant's data, so it needs an API key of that tenant if the core requires API keys.

use anyhow::{Context, Result};
use clap::Args;
use serde_json::Value;
use tonic::Request;
use tributary_model::rfc3339;
use tributary_proto::admin::ExplainRequest;

use crate::client::{Output, print_json};
use crate::rules::{TenantArgs, time_ms};

#[derive(Args)]
pub struct ExplainArgs {
    service: String,
    /// Start of the range: a duration before now, such as 6h, or a time such as 2026-01-02T15:04:05Z [default: an hour before the end]
    #[arg(long, value_name = "TIME", value_parser = time_ms)]
    from: Option<i64>,
    /// End of the range [default: now]
    #[arg(long, value_name = "TIME", value_parser = time_ms)]
    to: Option<i64>,
    /// Only the spans with these labels, such as '{region="eu-1"}'
    #[arg(long = "match", value_name = "LABELS")]
    labels: Option<String>,
    /// Compares the whole range with the range this much earlier, such as 1d
    #[arg(long, value_name = "DURATION")]
    offset: Option<String>,
    #[command(flatten)]
    of: TenantArgs,
}

pub(crate) async fn run(args: ExplainArgs) -> Result<()> {
    let ExplainArgs { service, from, to, labels, offset, of: TenantArgs { tenant, admin } } = args;
    let [start, end] = [from, to].map(|time_ms| time_ms.map(rfc3339::format));
    let given = [
        ("service", Some(service.clone())),
        ("start", start),
        ("end", end),
        ("match", labels),
        ("offset", offset),
    ];
    let parameters =
        given.into_iter().filter_map(|(name, value)| Some((name.into(), value?))).collect();
    let named =
        tenant.parse().with_context(|| format!("{tenant:?} is not the name of a tenant"))?;
    let mut request = Request::new(ExplainRequest { tenant: tenant.clone(), parameters });
    request.metadata_mut().insert("x-scope-orgid", named);
    let answer: Value =
        serde_json::from_str(&admin.call(async |core| core.explain(request).await).await?.json)?;
    match (admin.output, answer["causes"].as_array().map_or(&[][..], Vec::as_slice)) {
        (Output::Json, _) => print_json(&answer),
        (Output::Table, []) if answer["requests"] == 0.0 => {
            println!("{service} has no spans in this range, in the tenant {tenant}.");
        }
        (Output::Table, []) => {
            println!("Nothing in the requests of {service} differs from the usual.");
        }
        (Output::Table, causes) => {
            for cause in causes {
                let since = rfc3339::format(cause["start"].as_i64().unwrap_or_default());
                println!("From {since}: {}", cause["text"].as_str().unwrap_or_default());
            }
        }
    }
    Ok(())
}
