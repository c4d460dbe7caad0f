//! Every acked span is in the query results: PromQL over the real series source equals what the
//! clients sent, by service, name, kind, status and region, for each tenant apart.

use std::collections::BTreeMap;

use tributary_model::Tenant;
use tributary_oracle::Series;
use tributary_query::{Engine, Params, Value};
use tributary_reader::Reader;
use tributary_time::Timestamp;

use crate::invariants::{Violation, violated};
use crate::oracle::{INSTANCE_PREFIX, MODEL_NAME, TOKENS_NAME, Tally, call_name};

const NAME: &str = "PromQL agrees with the clients";
const LABELS: &str = "service_name, span_name, instance, peer, span_kind, status_code, region";
const COUNTS: [&str; 3] = ["calls_total", "latency_count", "latency_bucket{le=\"+Inf\"}"];

/// Checks that the counters which PromQL returns at `time` equal `exact`. All windows of `exact`
/// must be over and complete by then.
pub(crate) async fn promql_agrees(
    source: Reader,
    exact: &Tally,
    time: Timestamp,
) -> Result<(), Violation> {
    let mut sent = BTreeMap::<Series, f64>::new();
    for (series, _, delta) in exact.deltas() {
        *sent.entry((**series).clone()).or_default() += if series.span_name == TOKENS_NAME {
            delta.sum_us as f64 / 1e6
        } else {
            delta.count as f64
        };
    }
    for tenant in ["default", "shop", "nobody"] {
        let sent: BTreeMap<_, _> = sent
            .iter()
            .filter(|(series, _)| series.tenant == tenant)
            .map(|(series, sum)| (series.clone(), *sum))
            .collect();
        for metric in COUNTS {
            let sum =
                |metric: &str| format!("sum by ({LABELS}) (llm_traces_span_metrics_{metric})");
            let query = [
                metric,
                &format!("instance_{metric}"),
                &format!("dependency_{metric}"),
                "input_tokens_total",
            ]
            .map(sum)
            .join(" or ");
            let model_query =
                format!("sum by (service_name, region) (llm_traces_span_metrics_model_{metric})");
            let query = format!(
                "{query} or label_replace({model_query}, 'span_name', '{MODEL_NAME}', '', '')"
            );
            let answered = answer(&source, tenant, &query, time).await?;
            if let Some(what) = difference(&sent, &answered) {
                return violated(NAME, format!("tenant {tenant}, {query}: {what}"));
            }
        }
    }
    Ok(())
}

async fn answer(
    source: &Reader,
    tenant: &str,
    query: &str,
    time: Timestamp,
) -> Result<BTreeMap<Series, f64>, Violation> {
    let tenant_id = Tenant::new(tenant).expect("valid");
    let engine = Engine::default();
    let source = source.query(Default::default());
    let answered = engine.instant(&source, &tenant_id, query, time, &Params::default()).await;
    let answered = match answered {
        Ok(answered) if answered.warnings.is_empty() => answered,
        Ok(answered) => return violated(NAME, format!("{query} warns {:?}", answered.warnings)),
        Err(error) => return violated(NAME, format!("{query} fails: {error}")),
    };
    let Value::Vector(samples) = answered.value else {
        return violated(NAME, format!("{query} answers no vector"));
    };
    let series = samples.into_iter().map(|sample| {
        let label = |name| sample.labels.get(name).unwrap_or_default().to_owned();
        let series = Series {
            tenant: tenant.into(),
            service: label("service_name"),
            span_name: match (sample.labels.get("span_name"), sample.labels.get("instance")) {
                (Some(name), _) => {
                    sample.labels.get("peer").map_or(name.into(), |peer| call_name(name, peer))
                }
                (None, Some(instance)) => format!("{INSTANCE_PREFIX}{instance}"),
                (None, None) => TOKENS_NAME.into(),
            },
            kind: label("span_kind"),
            status: label("status_code"),
            region: label("region"),
        };
        (series, sample.value)
    });
    Ok(series.collect())
}

fn difference(sent: &BTreeMap<Series, f64>, answered: &BTreeMap<Series, f64>) -> Option<String> {
    let series = sent
        .keys()
        .chain(answered.keys())
        .find(|series| sent.get(*series) != answered.get(*series))?;
    Some(format!("{series}: {:?} sent, {:?} answered", sent.get(series), answered.get(series)))
}
