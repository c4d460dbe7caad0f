//! What a queue is for, and the name of its folder.

use std::fmt;

use tributary_model::{Signal, Tenant};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QueueKey {
    pub(crate) tenant: Tenant,
    pub(crate) signal: Signal,
}

/// The folder of a queue, such as `shop.traces.7`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct QueueFolder {
    pub(super) key: QueueKey,
    /// The number that distinguishes a queue from earlier ones with the same key. A queue that is
    /// removed and created again gets a higher one. Its indexes begin at 0 again, so the stored
    /// positions of the earlier queue must not apply to it.
    pub(super) number: u64,
}

impl QueueFolder {
    pub(super) fn parse(name: &str) -> Option<Self> {
        let (tenant, rest) = name.split_once('.')?;
        let (signal, number) = rest.split_once('.')?;
        let tenant = Tenant::new(tenant).ok()?;
        let signal = Signal::ALL.into_iter().find(|known| known.name() == signal)?;
        Some(QueueFolder { key: QueueKey { tenant, signal }, number: number.parse().ok()? })
    }
}

impl fmt::Display for QueueFolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.key.tenant, self.key.signal.name(), self.number)
    }
}
