//! The handle by which requests get into the queues, and by which a node changes and watches the
//! destinations.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::watch;
use tributary_model::{Signal, Tenant};
use tributary_receivers::IngestError;
use tributary_runtime::{Metric, NamedBudget};
use tributary_time::Timestamp;

use crate::addressed_entry::{AddressedEntry, Recipients};
use crate::delivery::{MessageMemory, Scheduler, Schedulers, Workspace};
use crate::destination::Destination;
use crate::entry::{Audience, Entry};
use crate::queue::{QueueSet, Writers};

#[derive(Clone)]
pub struct ForwardingHandle {
    queues: Arc<QueueSet>,
    writers: Arc<Writers>,
    pub(crate) schedulers: watch::Sender<Schedulers>,
    message_memory: Arc<MessageMemory>,
    pub(crate) workspace: Arc<Workspace>,
}

impl ForwardingHandle {
    /// Creates a handle that has no destinations yet.
    pub(crate) fn new(queues: Arc<QueueSet>, writers: Arc<Writers>) -> Self {
        ForwardingHandle {
            queues,
            writers,
            schedulers: watch::Sender::default(),
            message_memory: Arc::default(),
            workspace: Arc::default(),
        }
    }

    /// Replaces the destinations. One that keeps its name keeps its backlog. Those that are named
    /// in `unchanged` go on as they are, with their connections and their backoff.
    pub fn set_destinations(&self, destinations: Vec<Destination>, unchanged: &[&str]) {
        let mut kept = self.schedulers.borrow().clone();
        kept.retain(|scheduler| unchanged.contains(&scheduler.destination.name.as_str()));
        let schedulers = destinations.into_iter().map(|destination| {
            if let Some(same) = kept.iter().find(|kept| kept.destination.name == destination.name) {
                return same.clone();
            }
            // Its counters exist from now on, so that their first increase is visible.
            self.queues.metrics.for_destination(&destination.name);
            Scheduler::new(destination, self.message_memory.clone())
        });
        self.schedulers.send_replace(schedulers.collect());
    }

    /// The name of each destination whose data waits, and the reason.
    pub fn problems(&self) -> Vec<(String, String)> {
        let backlogs = self.queues.backlogs().into_iter();
        backlogs.filter_map(|(name, backlog)| Some((name, backlog.problem?))).collect()
    }

    /// Returns the forwarder's metrics. There are none until it has had a destination.
    pub fn collect(&self, now: Timestamp) -> Vec<Metric> {
        let mut backlogs = self.queues.backlogs();
        for scheduler in self.schedulers.borrow().iter() {
            backlogs.entry(scheduler.destination.name.clone()).or_default();
        }
        let mut metrics = Vec::new();
        for destination in self.queues.metrics.all() {
            metrics.extend(destination.collect(backlogs.get(&destination.name), now));
        }
        if !metrics.is_empty() {
            metrics.extend(self.queues.collect());
        }
        metrics
    }

    /// Returns the forwarder's budgets, while it has a destination.
    pub fn budgets(&self) -> Vec<NamedBudget> {
        if !self.has_destinations() {
            return Vec::new();
        }
        let mut budgets = self.workspace.budgets().to_vec();
        budgets.push(self.writers.slots.named("forward_writes"));
        budgets
    }

    pub(crate) fn has_destinations(&self) -> bool {
        !self.schedulers.borrow().is_empty()
    }

    pub(crate) fn takes(&self, signal: Signal, tenant: &Tenant, audience: Audience) -> bool {
        let schedulers = self.schedulers.borrow();
        schedulers.iter().any(|scheduler| scheduler.destination.takes(signal, tenant, audience))
    }

    /// The names of the destinations that currently take entries of this signal, tenant and
    /// audience.
    pub(crate) fn recipients(
        &self,
        signal: Signal,
        tenant: &Tenant,
        audience: Audience,
    ) -> Recipients {
        let schedulers = self.schedulers.borrow();
        Recipients::new(
            schedulers
                .iter()
                .map(|scheduler| &scheduler.destination)
                .filter(|destination| destination.takes(signal, tenant, audience))
                .map(|destination| destination.name.as_str()),
        )
    }

    /// Hands an entry to its queue at once, for the destinations that take it. The future ends when
    /// the entry is durable.
    pub(crate) fn append(
        &self,
        entry: Entry,
        body: Bytes,
    ) -> impl Future<Output = Result<(), IngestError>> + use<> {
        let recipients = self.recipients(entry.signal, &entry.tenant, entry.audience);
        let written = if recipients.is_empty() {
            None
        } else {
            Some(self.append_addressed(AddressedEntry { recipients, entry }, body))
        };
        async move {
            match written {
                Some(written) => written.await,
                None => Err(IngestError::Queue("the destinations have just changed".into())),
            }
        }
    }

    /// Hands an entry whose destinations were chosen earlier to its queue. The future ends when the
    /// entry is durable.
    pub(crate) fn append_addressed(
        &self,
        addressed: AddressedEntry,
        body: Bytes,
    ) -> impl Future<Output = Result<(), IngestError>> + use<> {
        self.writers.append(addressed, body)
    }
}
