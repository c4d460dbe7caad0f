//! An edge and a store in memory. Tests can step the clock and make the store unavailable.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_disk::Files;
use tributary_disk::memory::MemoryDisk;
use tributary_edge::{EdgeHandle, EdgeMetrics, Options, TraceResponse};
use tributary_model::SPAN_WEIGHT;
use tributary_receivers::IngestError;
use tributary_runtime::Clock;
use tributary_runtime::testing::TokioClock;
use tributary_time::NanoTimestamp;

use crate::kit::core::Core;
use crate::kit::place::NodeDisk;
use crate::kit::process::{EdgeProcess, Task, identity};
use crate::kit::requests::request;

pub(crate) const BASE_NS: u64 = 1_700_000_000_000_000_000;
/// Time after which a span's window is flushed: a window's width, the grace period, and one
/// iteration of the edge's loop.
pub(crate) const FLUSHED: Duration = Duration::from_secs(18);

pub(crate) struct World {
    pub(crate) clock: Arc<TokioClock>,
    pub(crate) core: Arc<Core>,
    pub(crate) edge: EdgeHandle,
    /// The edge and the core, in the order in which they are stopped.
    tasks: [Task; 2],
}

impl World {
    pub(crate) async fn start(options: Options) -> Self {
        Self::start_ahead(options, Duration::ZERO).await
    }

    /// Starts with a clock that is ahead by this much.
    pub(crate) async fn start_ahead(options: Options, ahead: Duration) -> Self {
        Self::start_on(Arc::new(MemoryDisk::new()), options, ahead).await
    }

    /// Starts with `files` as the disk of the edge.
    pub(crate) async fn start_on(files: Arc<dyn Files>, options: Options, ahead: Duration) -> Self {
        let clock = Arc::new(TokioClock::starting_at(NanoTimestamp::from_ns(BASE_NS)));
        clock.set_ahead(ahead);
        let (core, store) = Core::start(&NodeDisk::Memory(MemoryDisk::new())).await;
        let edge =
            EdgeProcess::start(options, identity(1, 1), files, clock.clone(), core.clone()).await;
        World { clock, core, edge: edge.handle, tasks: [edge.task, store] }
    }

    /// Kills the edge, and starts it on `files` with the boot id `boot`.
    pub(crate) async fn restart(self, files: Arc<dyn Files>, options: Options, boot: u64) -> Self {
        let World { clock, core, tasks: [edge, store], .. } = self;
        edge.kill().await;
        let identity = identity(1, boot);
        let edge = EdgeProcess::start(options, identity, files, clock.clone(), core.clone()).await;
        World { clock, core, edge: edge.handle, tasks: [edge.task, store] }
    }

    pub(crate) fn metrics(&self) -> &EdgeMetrics {
        self.edge.metrics()
    }

    /// Sends one span with this name, which ends now.
    pub(crate) async fn send(&self, name: &str) -> Result<TraceResponse, IngestError> {
        self.edge.ingest(request(self.clock.now_ns(), [name.to_owned()], &[])).await
    }

    /// The number of spans in the store.
    pub(crate) async fn counted(&self) -> u64 {
        let content = self.core.content().await.without_aggregates();
        let layouts = content.tenants.values().flat_map(|tenant| tenant.layouts.values());
        let groups = layouts.flat_map(|layout| layout.groups.values());
        let deltas = groups.flat_map(|group| group.windows.values());
        deltas.map(|delta| delta.count / SPAN_WEIGHT).sum()
    }

    /// Waits until the condition holds. Returns `None` if it does not within `time`.
    pub(crate) async fn within(
        &self,
        time: Duration,
        condition: impl Fn(&World) -> bool,
    ) -> Option<()> {
        let began = Instant::now();
        while !condition(self) {
            if began.elapsed() > time {
                return None;
            }
            sleep(Duration::from_millis(100)).await;
        }
        Some(())
    }

    pub(crate) async fn end(self) {
        for task in self.tasks {
            task.stop().await;
        }
    }
}
