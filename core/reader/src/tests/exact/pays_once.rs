//! A query opens its shards once, and its scans of the same data share a read.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tracing::Instrument;
use tributary_model::{Group, StatusCode};

use super::{HOUR_S, OtherCores, World, ask, floats, group, merged, spans, steps};
use crate::tests::recording;

const ALL: &str = "sum by (service_name) (rate($calls_total[5m]))";
const FAILED: &str =
    "sum by (service_name) (rate($calls_total{status_code='STATUS_CODE_ERROR'}[5m]))";

async fn world() -> World {
    let mut content = Vec::new();
    for number in 0..20 {
        let group = group(&format!("s{number}"), "pay");
        let every = |distance_s| (10..=HOUR_S).step_by(distance_s).map(|end_s| (end_s, 3));
        content.push(spans(&group, every(10)));
        if number % 2 == 0 {
            content.push(spans(&Group { status: StatusCode::Error, ..group }, every(70)));
        }
    }
    World::with(merged(content), HOUR_S).await
}

#[tokio::test(start_paused = true)]
async fn the_shards_are_opened_once_for_all_selectors() {
    let source = world().await.source();
    let others = Arc::new(OtherCores::new(&source, 5));
    let source = source.with_others(others.clone());
    let query = format!("{ALL} or $latency_sum offset 1m or up or count({{span_name='pay'}})");
    ask(&source, &query, steps(600, HOUR_S, 60)).await;
    assert_eq!(others.opened.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn an_error_ratio_reads_no_more_than_its_denominator_and_has_the_same_values() {
    let source = world().await.source();
    for source in [&source, &OtherCores::without_losses(&source)] {
        let read = async |query: &str| {
            let recording = recording();
            let answer = ask(source, query, steps(600, HOUR_S, 60));
            (floats(&answer.instrument(recording.span()).await), recording.report().counts.windows)
        };
        let (shared, windows) = read(&format!("{FAILED} / {ALL}")).await;
        assert_eq!(windows, read(ALL).await.1);
        let other_selector = ALL.replace("_total", "_total{span_kind!='x'}");
        let (separate, more_windows) = read(&format!("{FAILED} / {other_selector}")).await;
        assert!(more_windows > windows);
        assert_eq!(shared, separate);
    }
}
