//! Tests of edges that an earlier start of the process had and this one does not.

use tributary_model::Labels;
use tributary_receivers::serving::Listeners;

use super::running::CoreProcess;

#[tokio::test]
async fn metrics_include_drained_edges() {
    let dir = tempfile::tempdir().expect("creates a folder");
    let mut earlier = CoreProcess::open_for_test(dir.path()).await;
    earlier.start_edge("demo-east", "edges/demo-east", &Labels::default()).await.expect("opens");
    earlier.stop().await.expect("stops");

    let mut core = CoreProcess::open_for_test(dir.path()).await;
    core.start_local_edges(Listeners { grpc: Vec::new(), http: Vec::new() }).await.expect("starts");
    let metrics = core.process.registry().collect();
    let damaged = metrics.iter().find(|metric| {
        metric.name == "tributary_edge_journal_damaged_records"
            && metric.labels == [("edge", "demo-east".to_owned())]
    });
    assert!(damaged.is_some(), "the drained edge has metrics");
    core.stop().await.expect("stops");
}
