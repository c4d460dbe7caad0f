//! A delete converts its label matchers to the labels of the old series, or it is refused.

use tributary_model::{Cutover, METRIC_NAME, Tenant};
use tributary_query::parse_selector;
use tributary_query::source::Selection;
use tributary_store::{DeleteId, DeleteRequest};

use super::cutover::{counter, requests, views};
use super::{HOUR_S, World, merged, steps, time_at, time_range, values};
use crate::DeletionError;

const TEMPO: &str = "traces_spanmetrics_calls_total";

/// Deletes from a store in which `cart` has 1 call a second, and `mail` has 2. Returns the rate
/// that is left of Tempo's series in the first hour, and of the spans in the second.
async fn rates_after(selector: &str) -> Result<Vec<f64>, DeletionError> {
    let old = |service, rate| {
        counter(
            &[(METRIC_NAME, TEMPO), ("service", service), ("span_name", "pay")],
            rate,
            0..HOUR_S,
        )
    };
    let new = ["cart", "mail", "mail"].map(|service| requests(service, HOUR_S..2 * HOUR_S));
    let content = merged([old("cart", 1.0), old("mail", 2.0), merged(new)]);
    let world = World::with(content, 2 * HOUR_S).await;
    let source = || world.source_with_views(views(Cutover::FirstSpan));
    let tenant = Tenant::default();
    let matchers = parse_selector(selector).expect("valid");
    let selection = Selection { tenant, matchers, start: time_at(0), end: time_at(2 * HOUR_S) };
    let deletion = source().query(Default::default()).deletion(&selection).await?;
    for (id, series) in (1..).zip(deletion.series) {
        let request = DeleteRequest {
            id: DeleteId(id),
            tenant: Tenant::default(),
            groups: deletion.groups.clone(),
            naming: deletion.naming.clone(),
            series,
            range: time_range(None),
        };
        world.store.delete(request).await.expect("every shard answers");
    }
    let query = "round(sum(rate($calls_total[5m]))) or vector(0)";
    Ok(values(&source(), query, steps(1800, HOUR_S + 1800, HOUR_S)).await)
}

#[tokio::test(start_paused = true)]
async fn matchers_on_labels_reach_what_a_query_shows_for_them() {
    assert_eq!(rates_after("{service_name='cart'}").await.unwrap(), [2.0, 2.0]);
    assert_eq!(rates_after("{service_name!='cart', span_name='pay'}").await.unwrap(), [1.0, 1.0]);
    assert_eq!(rates_after("{service_name='none'}").await.unwrap(), [3.0, 3.0]);
}

#[tokio::test(start_paused = true)]
async fn a_name_reaches_only_what_is_stored_under_it() {
    assert_eq!(rates_after("{__name__=~'traces_spanmetrics_.*'}").await.unwrap(), [0.0, 3.0]);
    assert_eq!(rates_after(&format!("{TEMPO}{{service='mail'}}")).await.unwrap(), [1.0, 3.0]);
    let unconverted = format!("{TEMPO}{{service_name!=''}}");
    assert_eq!(rates_after(&unconverted).await.unwrap(), [3.0, 3.0]);
    assert_eq!(rates_after("{__name__=~'llm_traces_span_metrics_.*'}").await.unwrap(), [3.0, 0.0]);
}

#[tokio::test(start_paused = true)]
async fn matchers_that_cannot_be_converted_are_refused() {
    let other_label = rates_after("{service='cart'}").await;
    assert!(matches!(other_label, Err(DeletionError::OtherViewsLabel { .. })), "{other_label:?}");
    let nested = rates_after("{service_name='cart', span_nested=''}").await;
    assert!(matches!(nested, Err(DeletionError::Nested(_))), "{nested:?}");
}
