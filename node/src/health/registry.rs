//! The health of each component of a node, and whether the node is stopping.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tributary_proto::Clock;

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
    since_ms: i64,
    stopping: AtomicBool,
    components: Mutex<Vec<WatchedComponent>>,
}

struct WatchedComponent {
    name: String,
    check: Box<dyn Fn() -> ComponentHealth + Send>,
    /// The result of the last check.
    health: ComponentHealth,
    /// Time of the first check with this result.
    since_ms: i64,
}

/// The result of checking a component.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ComponentStatus {
    pub(super) name: String,
    pub(super) health: ComponentHealth,
    pub(super) since_ms: i64,
}

impl Health {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let since_ms = clock.now_ms();
        let (stopping, components) = (AtomicBool::new(false), Mutex::default());
        Health { shared: Arc::new(Shared { clock, since_ms, stopping, components }) }
    }

    /// Adds a component that is checked for each request to the health port. `check` must be fast.
    pub fn watch(&self, name: &str, check: impl Fn() -> ComponentHealth + Send + 'static) {
        let (name, since_ms) = (name.to_owned(), self.now_ms());
        let (check, health) = (Box::new(check), ComponentHealth::Ok);
        lock(&self.shared.components).push(WatchedComponent { name, check, health, since_ms });
    }

    /// Reports the node as stopping from now on, so that load balancers send it no more requests.
    pub fn stop(&self) {
        self.shared.stopping.store(true, Ordering::Release);
    }

    pub fn is_stopping(&self) -> bool {
        self.shared.stopping.load(Ordering::Acquire)
    }

    pub(super) fn since_ms(&self) -> i64 {
        self.shared.since_ms
    }

    pub(super) fn now_ms(&self) -> i64 {
        self.shared.clock.now_ms()
    }

    /// Checks all components, and returns them in the order in which they were added.
    pub(super) fn check(&self) -> Vec<ComponentStatus> {
        let now_ms = self.now_ms();
        let mut components = lock(&self.shared.components);
        let check = |component: &mut WatchedComponent| {
            let health = (component.check)();
            if health != component.health {
                (component.health, component.since_ms) = (health.clone(), now_ms);
            }
            let (name, since_ms) = (component.name.clone(), component.since_ms);
            ComponentStatus { name, health, since_ms }
        };
        components.iter_mut().map(check).collect()
    }
}

/// Ignores poisoning: the list and its entries change in one step, so a panic leaves them valid.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use tributary_proto::testing::ManualClock;

    use super::*;

    #[test]
    fn status_has_the_time_of_the_last_change() {
        let clock = Arc::new(ManualClock::default());
        let health = Health::new(clock.clone());
        let (disk, state) = tokio::sync::watch::channel(ComponentHealth::Ok);
        health.watch("disk", move || state.borrow().clone());
        health.watch("other", || ComponentHealth::Ok);
        let expected = |since_ms, health| ComponentStatus { name: "disk".into(), health, since_ms };
        assert_eq!(health.check()[0], expected(0, ComponentHealth::Ok));
        clock.set_ms(5);
        disk.send_replace(ComponentHealth::degraded("slow"));
        assert_eq!(health.check()[0], expected(5, ComponentHealth::degraded("slow")));
        clock.set_ms(7);
        assert_eq!(health.check()[0], expected(5, ComponentHealth::degraded("slow")));
        disk.send_replace(ComponentHealth::Ok);
        assert_eq!(health.check()[0], expected(7, ComponentHealth::Ok));
        let other =
            ComponentStatus { name: "other".into(), health: ComponentHealth::Ok, since_ms: 0 };
        assert_eq!(health.check()[1], other);
    }
}
