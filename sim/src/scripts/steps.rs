//! The steps that scripts are made of.

use std::ops::RangeInclusive;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::sleep;
use tributary_core::testing::{SHARDS, batch, watermark};
use tributary_disk::Files;
use tributary_metadata::MetadataCommand;
use tributary_model::{Labels, Tenant};
use tributary_prometheus::{Version, encode_write_request};
use tributary_proto::link::RequestKind;
use tributary_proto::{Ack, ShardId};
use tributary_query::{Engine, Params, QueryResult, Value};
use tributary_receivers::{WriteConsumer, WriteFormat, WriteRequest};
use tributary_store::StoreHandle;
use tributary_time::{Millis, Timestamp};

use crate::clock::now;
use crate::cluster::{CoreNode, Cores, EdgeNode, Exit, RequestFilter};
use crate::invariants;
use crate::traffic::plain_request;

const RETRY_BACKOFF: Duration = Duration::from_millis(20);
const SOUND: &str = "the disk is sound";

pub(super) async fn until(is_reached: impl Fn() -> bool) {
    while !is_reached() {
        sleep(RETRY_BACKOFF).await;
    }
}

/// The Raft group in which a request replicates or elects.
pub(super) fn raft_group_of(request: &RequestKind) -> Option<u32> {
    match request {
        RequestKind::AppendEntries(request) => Some(request.raft_group),
        RequestKind::RequestVote(request) => Some(request.raft_group),
        _ => None,
    }
}

impl Cores {
    /// Starts a core with an empty disk, and waits until it has joined.
    pub(super) async fn add(&self, core: &CoreNode) {
        self.install(core, Some(self.token_for(&core.machine.name, true).await)).await;
        core.start().await;
    }

    pub(super) fn lose(&self, requests: RequestFilter) {
        *self.surroundings.lost_requests.lock() = requests;
    }

    /// Sends the batches with these numbers to all shards, through any core, until they are
    /// acknowledged.
    pub(super) async fn send(&self, seqs: RangeInclusive<u64>) {
        for seq in seqs {
            join_all((0..SHARDS).map(|shard| async move {
                let propose = || {
                    self.call(move |core| async move {
                        core.cluster.store().propose(ShardId(shard), batch(shard, seq)).await
                    })
                };
                while !matches!(
                    propose().await,
                    Some(Ok(Ack::Applied | Ack::AppliedInPart | Ack::Duplicate))
                ) {
                    sleep(RETRY_BACKOFF).await;
                }
            }))
            .await;
        }
    }

    /// Waits until the cluster is healthy, and all replicas are equal and end with the batch `seq`.
    pub(super) async fn agree_on(&self, seq: u64) {
        self.settle().await;
        let stores: Vec<_> =
            self.in_use().map(|core| core.handle().cluster.store().clone()).collect();
        until(|| {
            stores
                .iter()
                .flat_map(StoreHandle::views)
                .all(|view| watermark(&view) == Some(Millis::from_secs(seq as i64)))
        })
        .await;
        invariants::replicas_are_alike(&stores).await.expect("the replicas are equal");
    }

    /// The number of requests of one kind that the running cores have received.
    pub(super) fn requests(&self, kind: &str) -> u64 {
        self.in_use().map(|core| core.requests(|found| found == kind)).sum()
    }

    /// Evaluates a query of the default tenant now, on any core.
    pub(super) async fn query(&self, query: &str) -> Option<QueryResult> {
        let query = query.to_owned();
        let answer = self.call(|core| async move {
            let engine = Engine::default();
            let tenant = Tenant::default();
            engine
                .instant(
                    &core.series.query(Default::default()),
                    &tenant,
                    &query,
                    now(),
                    &Params::default(),
                )
                .await
        });
        answer.await?.ok()
    }

    pub(super) async fn total(&self, query: &str) -> Option<u64> {
        let Value::Vector(samples) = self.query(query).await?.value else { return None };
        Some(samples.iter().map(|sample| sample.value as u64).sum())
    }

    /// Waits until the services that match a pattern have so many calls.
    pub(super) async fn await_calls(&self, services: &str, calls: u64) {
        let query =
            format!("sum(llm_traces_span_metrics_calls_total{{service_name=~{services:?}}})");
        self.await_total(&query, calls).await;
    }

    /// Waits until the results of a query add up to `total`. Each attempt goes to any core, whose
    /// replicas may lag a little.
    pub(super) async fn await_total(&self, query: &str, total: u64) {
        while self.total(query).await != Some(total) {
            sleep(Duration::from_secs(1)).await;
        }
    }
}

impl EdgeNode {
    pub(super) async fn send_span(&self, service: &str) {
        self.send(plain_request(&[service.into()])).await;
    }

    /// Sends a sample by remote write, and returns whether the edge has acknowledged it.
    pub(crate) async fn write_sample(&self, labels: Labels, time: Timestamp, value: f64) -> bool {
        let series = (labels, vec![(time, value.into())]);
        let request = WriteRequest {
            tenant: Tenant::default(),
            format: WriteFormat { is_version_2: true, is_zstd: false },
            is_import: false,
            adds_external_labels: false,
            body: encode_write_request(&[series], Version::Two).into(),
            memory: Box::new(()),
        };
        let written =
            self.machine.call(|life| async move { life.remote_write.write(request).await.is_ok() });
        written.await == Some(true)
    }
}

impl CoreNode {
    pub(super) async fn start(&self) {
        self.machine.come_up();
        until(|| self.machine.life().is_some()).await;
    }

    /// Starts the core, which has to end with an error that contains `reason`.
    pub(super) async fn is_refused(&self, reason: &str) {
        self.setup.config.lock().is_in_use = true;
        self.machine.come_up();
        let exit = self.machine.await_exit().await;
        assert!(matches!(&exit, Exit::Failed(error) if error.contains(reason)), "{exit:?}");
    }

    pub(super) fn id(&self) -> u64 {
        self.handle().cluster.id()
    }

    pub(super) fn leaders(&self) -> Vec<Option<u64>> {
        (0..SHARDS).map(|shard| self.handle().cluster.leader(ShardId(shard))).collect()
    }

    pub(super) fn metric(&self, name: &str) -> f64 {
        let metrics = self.handle().cluster.collect_replication();
        let metric = metrics.iter().find(|metric| metric.name == name);
        metric.expect("the metric exists").samples()[0].value
    }

    pub(super) async fn change(&self, command: MetadataCommand) {
        let changed =
            self.machine.call(|core| async move { core.cluster.change_eventually(command).await });
        assert_eq!(changed.await, Some(Ok(())));
    }

    pub(super) async fn copy_identity_to(&self, other: &CoreNode) {
        self.copy_files_to(other, &["FORMAT", "IDENTITY", "NODE", "META"]).await;
    }

    pub(super) async fn copy_files_to(&self, other: &CoreNode, files: &[&str]) {
        for file in files {
            let content =
                self.machine.disk.reopen().read(file).await.expect(SOUND).expect("it exists");
            other.machine.disk.reopen().replace(file, content).await.expect(SOUND);
        }
    }

    /// The content of the only segment of the core's log.
    pub(super) async fn log(&self) -> Vec<u8> {
        self.machine
            .disk
            .reopen()
            .read(&self.log_path().await)
            .await
            .expect(SOUND)
            .expect("it exists")
            .into()
    }

    pub(super) async fn replace_log(&self, content: Vec<u8>) {
        self.machine
            .disk
            .reopen()
            .replace(&self.log_path().await, content.into())
            .await
            .expect(SOUND);
    }

    async fn log_path(&self) -> String {
        format!("log/{}", self.machine.disk.reopen().list("log").await.expect(SOUND)[0])
    }
}
