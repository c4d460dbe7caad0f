//! Months with a fast clock: the cluster runs for some seconds, and the rest of the day is skipped.
//! All timers expire then, so certificates are renewed, data is rolled up and expires, tables are
//! uploaded, and old objects are deleted.

use std::time::Duration;

use madsim::time::advance;
use tokio::time::{sleep, timeout};
use tributary_metadata::RetentionPolicy;
use tributary_model::{Duration as Span, Tenant};
use tributary_rules::Author;

use crate::cluster::{Cores, EdgeNode, Outage};
use crate::random::{one_in, one_of};

const DAY: Duration = Duration::from_secs(86_400);
const DAYS: u32 = 70;
pub(super) const LENGTH: Duration = DAY.saturating_mul(DAYS + 1);
/// How long a span may take to reach the backup.
const PATIENCE: Duration = Duration::from_secs(200);
const KEPT_DAYS: u64 = 40;

pub(super) const RETENTION: RetentionPolicy = RetentionPolicy {
    raw: Span::days(10),
    minutes: Span::days(20),
    hours: Span::days(KEPT_DAYS),
    exemplars: Span::days(5),
    samples: Span::days(10),
};

pub(super) async fn months_pass_and_the_backup_has_what_has_not_expired(cores: &Cores) {
    // The rules of SLOs would evaluate each minute of the skipped time.
    let no_slos = "{ availability: off, latency: off }";
    cores
        .retry(|core| async move {
            core.rules.apply_objectives(&Tenant::default(), Author::Operator, no_slos.into()).await
        })
        .await;
    let edge = EdgeNode::start(1, "north", cores).await;
    let bucket = &cores.surroundings.bucket;
    let mut objects = Vec::new();
    for day in 0..DAYS {
        let service = format!("day-{day}");
        edge.send_span(&service).await;
        if one_in(5) {
            let machine = &one_of(cores.in_use()).machine;
            machine.go_down(Outage::random()).await;
            machine.come_up();
        }
        let stored = async {
            cores.await_calls(&service, 1).await;
            cores.await_backup().await;
        };
        assert!(timeout(PATIENCE, stored).await.is_ok(), "{service}: {:?}", cores.status().await);
        objects.push(bucket.names("log").await.len() + bucket.names("manifests").await.len());
        advance(DAY);
    }
    let halfway = objects[objects.len() / 2];
    assert!(objects.last() < Some(&(halfway * 3 / 2)), "the bucket keeps growing: {objects:?}");

    sleep(Duration::from_secs(90)).await;
    let query = "sum(increase(llm_traces_span_metrics_calls_total[100d]))";
    let kept = cores.total(query).await.expect("the cores run");
    // Data expires by whole days.
    assert!((KEPT_DAYS - 1..=KEPT_DAYS + 1).contains(&kept), "{kept} days are kept");
    assert_eq!(cores.verify_backup().await, Vec::<String>::new());

    cores.await_backup().await;
    for core in cores.in_use() {
        core.machine.lose_power();
    }
    cores.restore(&cores.all[3..4], true).await;
    edge.send_span("restored").await;
    timeout(PATIENCE, cores.await_calls("restored", 1)).await.expect("the edge finds the new core");
    assert_eq!(cores.total(query).await, Some(kept + 1));
}
