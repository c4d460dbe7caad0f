//! The health of each component of a node, and whether the node is stopping.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tributary_admin_proto::ClusterHealth;
use tributary_control::ClusterStatus;
use tributary_edge::EdgeMetrics;
use tributary_runtime::Clock;
use tributary_time::Timestamp;

use super::cluster::ClusterCheck;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ComponentHealth {
    #[default]
    Ok,
    /// The component works, but not fully. `reason` says why, and what to do.
    Degraded { reason: String },
}

impl ComponentHealth {
    pub fn degraded(reason: impl Into<String>) -> Self {
        ComponentHealth::Degraded { reason: reason.into() }
    }
}

/// The health of one node. Clones share their state.
#[derive(Clone)]
pub struct Health {
    shared: Arc<Shared>,
}

struct Shared {
    clock: Arc<dyn Clock>,
    since: Timestamp,
    starting: AtomicBool,
    stopping: AtomicBool,
    /// The conditions that the node waits for before it is ready, by the name of the component.
    awaited: Mutex<BTreeMap<&'static str, String>>,
    components: Mutex<Vec<WatchedComponent>>,
    cluster: OnceLock<ClusterCheck>,
    /// The metrics of the edge, which show whether the cores have acknowledged one of its batches.
    /// It is not set on a core.
    delivery: OnceLock<Arc<EdgeMetrics>>,
}

struct WatchedComponent {
    name: String,
    check: Box<dyn Fn() -> ComponentHealth + Send>,
    /// The result of the last check.
    health: ComponentHealth,
    /// Time of the first check with this result.
    since: Timestamp,
}

/// The result of checking a component.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ComponentStatus {
    pub(super) name: String,
    pub(super) health: ComponentHealth,
    pub(super) since: Timestamp,
}

impl Health {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let since = clock.now();
        Health {
            shared: Arc::new(Shared {
                clock,
                since,
                starting: Default::default(),
                stopping: Default::default(),
                awaited: Default::default(),
                components: Default::default(),
                cluster: OnceLock::new(),
                delivery: OnceLock::new(),
            }),
        }
    }

    pub fn set_starting(&self, is_starting: bool) {
        self.shared.starting.store(is_starting, Ordering::Release);
    }

    pub(super) fn is_starting(&self) -> bool {
        self.shared.starting.load(Ordering::Acquire)
    }

    /// Whether the node has started, and is not stopping.
    pub(super) fn is_available(&self) -> bool {
        !self.is_starting() && !self.is_stopping()
    }

    /// Keeps the node from being ready until the result is dropped.
    pub fn not_ready(&self, component: &'static str, reason: &str) -> NotReady {
        let not_ready = NotReady { health: self.clone(), component };
        not_ready.set_reason(reason.into());
        not_ready
    }

    pub(super) fn reason_not_ready(&self) -> Option<String> {
        match (self.is_stopping(), self.is_starting()) {
            (true, _) => Some("the node is stopping, or has left its cluster".into()),
            (_, true) => Some("the node is starting: see its log".into()),
            _ => self.shared.awaited.lock().values().next().cloned(),
        }
    }

    /// Adds a component that is checked for each request to the health port. `check` must be fast.
    pub fn watch(&self, name: &str, check: impl Fn() -> ComponentHealth + Send + 'static) {
        let name = name.to_owned();
        let since = self.now();
        let check = Box::new(check);
        let health = ComponentHealth::Ok;
        self.shared.components.lock().push(WatchedComponent { name, check, health, since });
    }

    pub fn watch_delivery(&self, metrics: Arc<EdgeMetrics>) {
        self.shared.delivery.get_or_init(|| metrics);
    }

    /// Whether the cores have acknowledged a batch. Returns `None` on a core.
    pub(super) fn has_delivered(&self) -> Option<bool> {
        Some(self.shared.delivery.get()?.batches_acked.get() > 0)
    }

    pub fn watch_cluster(&self, status: ClusterStatus) {
        self.shared.cluster.get_or_init(|| ClusterCheck::new(status));
    }

    /// Asks all cores for the health of the cluster. Returns `None` on an edge, and on a core that
    /// is still starting.
    pub(super) async fn cluster_health(&self) -> Option<ClusterHealth> {
        Some(self.shared.cluster.get()?.health().await)
    }

    /// Reports the node as stopping from now on, so that load balancers send it no more requests.
    pub fn stop(&self) {
        self.shared.stopping.store(true, Ordering::Release);
    }

    pub fn is_stopping(&self) -> bool {
        self.shared.stopping.load(Ordering::Acquire)
    }

    pub(super) fn since(&self) -> Timestamp {
        self.shared.since
    }

    pub(super) fn now(&self) -> Timestamp {
        self.shared.clock.now()
    }

    /// Checks all components, and returns them in the order in which they were added.
    pub(super) fn check(&self) -> Vec<ComponentStatus> {
        let now = self.now();
        let mut components = self.shared.components.lock();
        let mut statuses = Vec::with_capacity(components.len());
        for component in components.iter_mut() {
            let health = (component.check)();
            if health != component.health {
                component.health = health.clone();
                component.since = now;
            }
            let name = component.name.clone();
            let since = component.since;
            statuses.push(ComponentStatus { name, health, since });
        }
        statuses
    }
}

/// A guard that keeps the node from being ready, with a reason, until it is dropped.
pub struct NotReady {
    health: Health,
    component: &'static str,
}

impl NotReady {
    pub fn set_reason(&self, reason: String) {
        self.health.shared.awaited.lock().insert(self.component, reason);
    }
}

impl Drop for NotReady {
    fn drop(&mut self) {
        self.health.shared.awaited.lock().remove(self.component);
    }
}

#[cfg(test)]
mod tests {
    use tributary_runtime::testing::ManualClock;

    use super::*;

    #[test]
    fn status_has_the_time_of_the_last_change() {
        let clock = Arc::new(ManualClock::default());
        let health = Health::new(clock.clone());
        let (disk, state) = tokio::sync::watch::channel(ComponentHealth::Ok);
        health.watch("disk", move || state.borrow().clone());
        health.watch("other", || ComponentHealth::Ok);
        let expected = |since_ms, health| ComponentStatus {
            name: "disk".into(),
            health,
            since: Timestamp::from_ms(since_ms),
        };
        assert_eq!(health.check()[0], expected(0, ComponentHealth::Ok));
        clock.set(Timestamp::from_ms(5));
        disk.send_replace(ComponentHealth::degraded("slow"));
        assert_eq!(health.check()[0], expected(5, ComponentHealth::degraded("slow")));
        clock.set(Timestamp::from_ms(7));
        assert_eq!(health.check()[0], expected(5, ComponentHealth::degraded("slow")));
        disk.send_replace(ComponentHealth::Ok);
        assert_eq!(health.check()[0], expected(7, ComponentHealth::Ok));
        let other = ComponentStatus {
            name: "other".into(),
            health: ComponentHealth::Ok,
            since: Timestamp::EPOCH,
        };
        assert_eq!(health.check()[1], other);
    }
}
