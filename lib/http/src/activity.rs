//! Who uses each connection of a port, and which one is closed when the port is full.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::Instant;
use tributary_model::Tenant;

/// A connection without a valid API key counts as this many of a tenant when one has to be closed.
const STRANGER_WEIGHT: usize = 4;

struct Activity {
    /// The tenant of the last request that the guard has let in. `None` for a stranger.
    tenant: Option<Tenant>,
    /// Whether a request is being handled.
    is_busy: bool,
    since: Instant,
}

/// The activity of one connection. Each of its requests has it among its extensions.
#[derive(Clone)]
pub(crate) struct SharedActivity(Arc<Mutex<Activity>>);

impl SharedActivity {
    pub(crate) fn new() -> Self {
        SharedActivity(Arc::new(Mutex::new(Activity {
            tenant: None,
            is_busy: false,
            since: Instant::now(),
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Activity> {
        self.0.lock().expect("nothing panics while it is held")
    }

    pub(crate) fn set_busy(&self, is_busy: bool) {
        let mut activity = self.lock();
        (activity.is_busy, activity.since) = (is_busy, Instant::now());
    }

    /// The time since the last request began or was answered.
    pub(crate) fn elapsed(&self) -> Duration {
        self.lock().since.elapsed()
    }

    pub(crate) fn set_tenant(&self, tenant: &Tenant) {
        self.lock().tenant = Some(tenant.clone());
    }
}

/// Picks the tenant with the most connections, or the strangers, and of these the one that has been idle longest.
pub(crate) fn one_to_close(open: &[(AbortHandle, SharedActivity)]) -> Option<usize> {
    let all = Vec::from_iter(open.iter().map(|(_, activity)| activity.lock()));
    let mut weights = BTreeMap::<_, usize>::new();
    for activity in &all {
        let weight = if activity.tenant.is_some() { 1 } else { STRANGER_WEIGHT };
        *weights.entry(&activity.tenant).or_default() += weight;
    }
    let (most, _) = weights.into_iter().max_by_key(|(_, weight)| *weight)?;
    let of_most = all.iter().enumerate().filter(|(_, activity)| activity.tenant == *most);
    of_most.min_by_key(|(_, activity)| (activity.is_busy, activity.since)).map(|(index, _)| index)
}
