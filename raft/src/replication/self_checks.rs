//! The loops in which a core watches itself: its speed, its clocks and its progress mark.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};
use tributary_disk::Disk;
use tributary_proto::link::SlowCause;
use tributary_runtime::{Clock, MAX_CLOCK_OFFSET};
use tributary_store::StoreHandle;
use tributary_time::Millis;

use crate::node::slowness::Waits;
use crate::replication::heartbeats::HEARTBEAT_INTERVAL;
use crate::replication::raft_groups::RaftGroups;

const SECOND: Duration = Duration::from_secs(1);
/// The length of the sleep by which a core measures its CPU latency. The latency is the time by
/// which the sleep ends too late.
const CPU_PROBE: Duration = Duration::from_millis(200);
/// How often a core raises its progress mark, the counter by which a revert of its data folder is
/// detected. A revert by less than this may not be noticed.
const MARK_EVERY: Duration = Duration::from_secs(5);
/// The most by which the initial time of the deletion clock may be later than the last day with
/// data. It allows for a cluster that was stopped for a week.
const MAX_FIRST_LEAD: Millis = Millis::from_days(7);

impl RaftGroups {
    /// Runs the loops that watch this core's speed, clocks and progress mark. It never returns.
    pub(super) async fn check_self(&self, store: &StoreHandle) {
        let Some(file) = &self.node.file else { return std::future::pending().await };
        let in_cluster = async {
            self.node.await_membership(|membership| membership.cores.len() > 1).await;
            tokio::join!(self.watch_speed(), self.raise_marks(&*file.disk));
        };
        tokio::join!(in_cluster, self.keep_time(store, &*file.disk));
    }

    async fn watch_speed(&self) {
        let node = &self.node;
        loop {
            let waits = self.measure_waits().await;
            let others: Vec<_> =
                node.reports().iter().filter_map(|report| report.latencies).collect();
            let mut slowness = node.slowness.lock();
            let before = slowness.cause();
            slowness.observe(Instant::now(), &waits, &others, node.quorum());
            match (before, slowness.cause()) {
                (SlowCause::None, SlowCause::None) => {}
                (SlowCause::None, cause) => warn!(
                    cause = cause.label(),
                    latencies = ?slowness.latencies(),
                    "this core is much slower than the others, and gives up its leaderships and edges"
                ),
                (_, SlowCause::None) => info!("this core is as fast as the others again"),
                _ => {}
            }
        }
    }

    /// Measures the longest waits for the processor, the disk and the network during one second.
    async fn measure_waits(&self) -> Waits {
        let mut cpu = Duration::ZERO;
        let end = Instant::now() + SECOND;
        while Instant::now() < end {
            let began = Instant::now();
            sleep(CPU_PROBE).await;
            cpu = cpu.max(began.elapsed().saturating_sub(CPU_PROBE));
        }
        let peers = self.node.peers();
        let delays = peers.iter().map(|peer| {
            let usual = HEARTBEAT_INTERVAL + peer.round_trip().unwrap_or_default();
            peer.take_longest_gap().saturating_sub(usual)
        });
        Waits {
            disk: self.all().filter_map(|group| group.activity.take_longest_write()).max(),
            cpu,
            network: delays.min().unwrap_or_default(),
        }
    }

    /// Raises and saves the progress mark at intervals, but only while a quorum responds. Otherwise
    /// a reverted core could make up for its lost marks before anyone tells it of them.
    async fn raise_marks(&self, disk: &dyn Disk) {
        let node = &self.node;
        loop {
            if node.reports().len() + 1 < node.quorum() {
                sleep(SECOND).await;
                continue;
            }
            let cores: Vec<_> = node.membership().cores.keys().copied().collect();
            if let Err(error) = node.progress.advance(disk, &cores).await {
                debug!(%error, "the progress mark cannot be saved; will retry");
            }
            sleep(MARK_EVERY).await;
        }
    }

    /// Advances and saves the deletion clock, and logs when the machine's clock is wrong.
    async fn keep_time(&self, store: &StoreHandle, disk: &dyn Disk) {
        let node = &self.node;
        let mut was_wrong = false;
        self.ready().await;
        loop {
            if node.deletion_time().is_none() && node.agree_on_time() {
                self.start_deletion_clock(store);
            }
            if let Err(error) = node.deletion_clock.save(disk).await {
                debug!(%error, "the deletion clock cannot be saved; will retry");
            }
            let offset = node.clock_offset(node.id).unwrap_or(Millis::ZERO);
            let is_wrong = offset.abs() > MAX_CLOCK_OFFSET;
            match (was_wrong, is_wrong) {
                (false, true) => warn!(
                    offset_seconds = offset.as_secs(),
                    "this machine's clock is wrong, so the core uses the cluster time: check its time synchronisation"
                ),
                (true, false) => info!("this machine's clock is right again"),
                _ => {}
            }
            was_wrong = is_wrong;
            sleep(SECOND).await;
        }
    }

    /// Gives the deletion clock its first time, in a cluster that is new, restored, or upgraded
    /// from 0.1.0. One core does so, and the others follow it.
    fn start_deletion_clock(&self, store: &StoreHandle) {
        if !self.leads_metadata() || self.node.membership().is_being_restored() {
            return;
        }
        let now = self.node.clock.now();
        // The current day does not count: the core's own samples always have the time of its clock.
        let latest = store.views().iter().filter_map(|view| view.latest_before(now)).max();
        let limit = latest.map_or(now, |latest| latest + MAX_FIRST_LEAD);
        self.node.deletion_clock.trust(now.min(limit));
    }
}
