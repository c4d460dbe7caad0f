//! The clients of the edges. Like OTLP exporters, each uses one edge, and resends the same bytes
//! until they are acknowledged.
//!
//! ```text
//! exporter ─ bytes ─▶ proxy ─▶ edge's handle        hangs up early, sends on two connections at once,
//!     ▲ again, after backoff, through restarts      sends again what was acked, or gives up
//! oracle: what was sent, how often, and with which response
//! ```

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use madsim::rand::{Rng, thread_rng};
use madsim::task::{JoinHandle, spawn_local};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

mod behavior;
mod exporter;
mod metrics;
mod proxy;

pub(crate) use behavior::ClientBehavior;

use crate::cluster::{EdgeNode, RunningEdge};
use crate::invariants::{Observed, Violation};
use crate::oracle::{MetricsOracle, Oracle};
use crate::plan::Plan;
use crate::trace::Trace;
use crate::traffic;
use exporter::Exporter;
use proxy::EdgeProxy;

/// The safety margin between the last retry of a request and the time at which the edge may forget
/// it.
const MARGIN: Duration = Duration::from_secs(10);

pub(crate) struct Clients {
    trace: Trace,
    observed: Observed,
    pub(crate) edges: [EdgeNode; 2],
    pub(crate) oracle: RefCell<Oracle>,
    pub(crate) metrics_oracle: RefCell<MetricsOracle>,
    proxy: EdgeProxy,
    shards: u16,
    /// The deduplication window: how long an edge remembers its responses.
    memory: Duration,
    requests: Cell<usize>,
    /// The exporters of all requests so far.
    exporters: RefCell<Vec<Rc<Exporter>>>,
    running: RefCell<Vec<JoinHandle<()>>>,
    /// The number of clients that are still sending their request.
    unfinished: Cell<usize>,
    is_calm: watch::Sender<bool>,
}

impl Clients {
    pub(crate) fn new(trace: Trace, observed: Observed, edges: [EdgeNode; 2], plan: &Plan) -> Self {
        Clients {
            trace,
            observed,
            edges,
            oracle: RefCell::default(),
            metrics_oracle: RefCell::default(),
            proxy: EdgeProxy::new(plan.bug),
            shards: plan.shards,
            memory: plan.dedup_window,
            requests: Cell::new(0),
            exporters: RefCell::default(),
            running: RefCell::default(),
            unfinished: Cell::new(0),
            is_calm: watch::Sender::new(false),
        }
    }

    /// Keeps sending new requests to both edges, mostly one at a time and sometimes many at once.
    pub(crate) async fn keep_sending(self: Rc<Self>) {
        loop {
            sleep(Duration::from_millis(thread_rng().gen_range(1..1_400))).await;
            let many =
                if thread_rng().gen_ratio(1, 20) { thread_rng().gen_range(2..12) } else { 1 };
            for _ in 0..many {
                let edge = thread_rng().gen_range(0..2);
                self.start(edge, ClientBehavior::random());
            }
        }
    }

    /// Sends one more request to an edge.
    pub(crate) fn start(self: &Rc<Self>, edge: usize, behavior: ClientBehavior) -> Rc<Exporter> {
        let number = self.requests.get();
        self.requests.set(number + 1);
        let exporter =
            Rc::new(Exporter::new(self, number, traffic::request(number), edge, behavior));
        self.exporters.borrow_mut().push(Rc::clone(&exporter));
        let clients = Rc::clone(self);
        let running = Rc::clone(&exporter);
        self.spawn(async move { running.run(&clients).await });
        exporter
    }

    /// Runs the client of one request in a task of its own.
    fn spawn(self: &Rc<Self>, client: impl Future<Output = Result<(), Violation>> + 'static) {
        let clients = Rc::clone(self);
        self.unfinished.update(|count| count + 1);
        self.running.borrow_mut().push(spawn_local(async move {
            if let Err(violation) = client.await {
                clients.observed.report(violation);
            }
            clients.unfinished.update(|count| count - 1);
        }));
    }

    /// Makes clients stop pausing between the repeats of an acknowledged request, since the faults
    /// have ended.
    pub(crate) fn calm_down(&self) {
        self.is_calm.send_replace(true);
    }

    /// Waits until every client has its acknowledgement or has given up. Returns how many are left
    /// at the timeout.
    pub(crate) async fn are_done(&self, within: Duration) -> Result<(), usize> {
        let running = self.running.take();
        let all_finished = async {
            for exporter in running {
                exporter.await.expect("no client panics");
            }
        };
        timeout(within, all_finished).await.map_err(|_| self.unfinished.get())
    }

    /// The requests that an edge has acknowledged and must still remember.
    pub(crate) fn remembered_by(&self, edge: usize) -> Vec<Rc<Exporter>> {
        let exporters = self.exporters.borrow();
        let remembered = exporters
            .iter()
            .filter(|exporter| exporter.edge == edge && exporter.is_remembered(self));
        remembered.map(Rc::clone).collect()
    }

    /// Whether an edge may have lost its record of a request.
    pub(crate) fn is_damaged(&self, edge: usize) -> bool {
        self.observed.destructive_faults().damaged_edges.contains(self.edges[edge].region)
    }

    pub(crate) fn life(&self, edge: usize) -> Option<RunningEdge> {
        self.edges[edge].machine.life()
    }

    /// Sleeps, but wakes up early when the faults have ended.
    async fn sleep_unless_calm(&self, pause: Duration) {
        let mut calm = self.is_calm.subscribe();
        let _ = timeout(pause, calm.wait_for(|is_calm| *is_calm)).await;
    }
}
