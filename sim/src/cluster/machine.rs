//! A machine that runs an edge or a core: how its process starts, ends and is killed.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use madsim::runtime::Handle;
use madsim::task::{NodeId, spawn_local};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tributary_core::CoreError;
use tributary_runtime::Shutdown;

use crate::bucket::UNREACHABLE;
use crate::disk::{SimDisk, Step};
use crate::random::{between, one_in, one_of};

/// The longest wait for a disk to reach the step at which the outage begins.
const PATIENCE: Duration = Duration::from_secs(10);
/// After this time a process that was asked to stop is killed, as systemd would do.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const RESTART_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Outage {
    /// The power fails at a step of the node's disk.
    Power(Step),
    /// The process is killed at a step of the node's disk, and the machine's page cache survives.
    Process(Step),
    /// The process shuts down gracefully.
    Stop,
}

/// Why no process runs on a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    Killed,
    Ended,
    Failed(String),
}

/// The error with which a process ends if the operator has fixed its problem, and starts it again.
#[derive(Debug, thiserror::Error)]
#[error("the operator starts the node again")]
pub(super) struct StartedAgain;

/// One node with its disk. `L` is what its process offers once it has started.
pub(crate) struct Machine<L> {
    pub(crate) name: String,
    pub(crate) ip: IpAddr,
    pub(crate) node: NodeId,
    pub(crate) disk: SimDisk,
    /// A lock that is held by the fault that takes the machine down or pauses it.
    pub(crate) reserved: tokio::sync::Mutex<()>,
    /// The handles of the running process. `None` until it has started, and after it has ended.
    pub(crate) life: Mutex<Option<L>>,
    /// How and when the last process has ended. `None` while a process runs.
    exit: watch::Sender<Option<(Exit, Instant)>>,
    stop: watch::Sender<bool>,
    program: Program<L>,
}

type Program<L> = Box<
    dyn Fn(Arc<Machine<L>>, SimDisk, Shutdown) -> LocalBoxFuture<'static, anyhow::Result<()>>
        + Send
        + Sync,
>;

impl Outage {
    pub(crate) fn random() -> Self {
        let step = if one_in(3) {
            // Few steps hit a start, many hit normal operation.
            Step::After { steps: between(one_of([1..20, 1..300])), under: "" }
        } else {
            Step::Rare { odds: one_of([2, 5, 15]) }
        };
        match between(0..5) {
            0 => Outage::Stop,
            1 => Outage::Process(step),
            _ => Outage::Power(step),
        }
    }
}

impl<L: Clone + Send + 'static> Machine<L> {
    /// Makes a machine that is switched off.
    pub(crate) fn new(name: String, ip: IpAddr, disk: SimDisk, program: Program<L>) -> Arc<Self> {
        let node = Handle::current().create_node().name(&name).build().id();
        Arc::new(Machine {
            name,
            ip,
            node,
            disk,
            reserved: Default::default(),
            life: Default::default(),
            exit: watch::Sender::new(Some((Exit::Killed, Instant::now()))),
            stop: Default::default(),
            program,
        })
    }

    /// Returns the handles of the process, or `None` unless it has started and still runs.
    pub(crate) fn life(&self) -> Option<L> {
        self.life.lock().clone()
    }

    pub(crate) fn exit(&self) -> Option<Exit> {
        self.exit.borrow().clone().map(|(exit, _)| exit)
    }

    pub(crate) fn is_down_since(&self, then: Instant) -> bool {
        self.exit.borrow().as_ref().is_some_and(|(_, at)| *at < then)
    }

    pub(crate) async fn await_exit(&self) -> Exit {
        let _ = self.exit.subscribe().wait_for(Option::is_some).await;
        self.exit().expect("the sender is in `self`")
    }

    /// Runs a future in the node's process. Returns `None` if that is down, or ends first.
    pub(crate) async fn call<F>(&self, work: impl FnOnce(L) -> F) -> Option<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        let work = Box::pin(work(self.life()?));
        let running = Handle::current().get_node(self.node)?.spawn(work);
        running.await.ok()
    }

    /// Starts the process, unless it runs.
    pub(crate) fn come_up(self: &Arc<Self>) {
        if self.exit().is_some() {
            self.start(Duration::ZERO);
        }
    }

    /// Brings the node down and leaves it there. Returns a description for the timeline.
    pub(crate) async fn go_down(&self, outage: Outage) -> String {
        let reach = async |step| {
            let place = timeout(PATIENCE, self.disk.trap().set(step)).await;
            place.unwrap_or_else(|_| "between two writes".into())
        };
        let how = match outage {
            Outage::Power(step) => format!("power loss {}", reach(step).await),
            Outage::Process(step) => format!("killed {}", reach(step).await),
            Outage::Stop => {
                self.stop();
                let _ = timeout(STOP_TIMEOUT, self.await_exit()).await;
                "stopped".into()
            }
        };
        self.disk.trap().unset();
        if let Outage::Power(_) = outage {
            self.lose_power();
        } else {
            self.kill(Exit::Killed);
            self.disk.lose_process();
        }
        how
    }

    /// Asks the process to shut down gracefully.
    pub(crate) fn stop(&self) {
        self.stop.send_replace(true);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        *self.stop.borrow()
    }

    pub(crate) fn lose_power(&self) {
        self.kill(Exit::Killed);
        self.disk.lose_power();
    }

    fn start(self: &Arc<Self>, delay: Duration) {
        let world = Handle::current();
        let machine = self.clone();
        let began = Instant::now();
        world.restart(self.node);
        self.exit.send_replace(None);
        self.stop.send_replace(false);
        let host = self.clone();
        let disk = self.disk.reopen();
        let shutdown = Shutdown::from_sender(&self.stop);
        let process = world.get_node(self.node).expect("it exists").spawn(async move {
            sleep(delay).await;
            let running = spawn_local((host.program)(host.clone(), disk, shutdown));
            running.await
        });
        let exits = self.exit.subscribe();
        // This task is the supervisor, which starts the process again where that helps.
        tokio::spawn(async move {
            let (Ok(Ok(ended)), Ok(false)) = (process.await, exits.has_changed()) else { return };
            let may_recover = ended.as_ref().is_err_and(|error| {
                machine.disk.was_troubled_since(began)
                    || format!("{error:#}").contains(UNREACHABLE)
                    || error.is::<StartedAgain>()
                    || matches!(
                        error.downcast_ref(),
                        Some(CoreError::Membership(end)) if end.needs_restart()
                    )
            });
            machine.kill(
                ended.map_or_else(|error| Exit::Failed(format!("{error:#}")), |()| Exit::Ended),
            );
            machine.disk.lose_process();
            if may_recover {
                machine.start(RESTART_DELAY);
            }
        });
    }

    fn kill(&self, exit: Exit) {
        if self.exit().is_none() {
            Handle::current().kill(self.node);
            self.life.lock().take();
            self.exit.send_replace(Some((exit, Instant::now())));
        }
    }
}
