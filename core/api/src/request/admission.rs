//! Admission control: the one way by which a request reaches the parser, the index or the store.
//!
//! ```text
//! request ─▶ queue slot ─▶ form ─▶ running slot ─▶ handler, on the workers ─▶ response, sent within a deadline
//!                │                       ▲                  │
//!                └ none: 429 or 503      └─ memory lock ◀───┘ if it needs more memory than the shared part has
//! ```
//!
//! Both kinds of slots and the memory lock are shared fairly among tenants. A request keeps its
//! queue slot until its response is sent, so these slots also bound the memory of forms and of
//! responses that clients do not read.

use std::sync::Arc;

use parking_lot::Mutex;
use tributary_access::{Access, Account};
use tributary_memory::{CountedQuery, QueryBudget};
use tributary_model::Tenant;
use tributary_runtime::{Budget, NamedBudget, Permit, Share};

use super::error::{ApiError, ApiErrorKind, RETRY_AFTER_S};
use crate::options::Options;

pub(crate) struct Admission {
    /// The slots for running and waiting requests together. Without a free slot, a request is
    /// rejected at once, since it would probably time out while it waits.
    queue: Budget<Tenant>,
    running: Budget<Tenant>,
    /// Counts the running requests of each tenant, including large queries, for the tenant's limit
    /// `concurrent_queries`.
    per_tenant: Budget<Tenant>,
    memory_bytes: usize,
    access: Arc<Access>,
}

/// The resources that a request holds until its response is sent.
pub(crate) struct QueueSlot {
    pub(super) tenant: Tenant,
    pub(super) memory: CountedQuery<()>,
    _held: Permit<Tenant>,
}

/// The handle to a request's running slot, with which its handler can release the slot early.
#[derive(Clone)]
pub(crate) struct Admitted {
    running: Arc<Mutex<Option<Permit<Tenant>>>>,
}

impl Admitted {
    /// Releases the running slot. A large query calls this, since large queries have slots of their
    /// own.
    pub(crate) fn release_slot(&self) {
        drop(self.running.lock().take());
    }
}

/// The slots of a running request, which are released when this is dropped. The task that does the
/// work owns it, since that task may outlast its request until it next yields.
pub(super) struct Running {
    pub(super) admitted: Admitted,
    account: Arc<Account>,
    _tenant_slot: Permit<Tenant>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.admitted.release_slot();
        self.account.running_queries.sub(1);
    }
}

impl Admission {
    pub(crate) fn new(options: &Options, access: Arc<Access>) -> Self {
        Admission {
            queue: Budget::new(options.max_running + options.max_waiting),
            running: Budget::new(options.max_running),
            per_tenant: Budget::new(usize::MAX),
            memory_bytes: options.memory_bytes,
            access,
        }
    }

    pub(crate) fn budgets(&self) -> Vec<NamedBudget> {
        vec![self.queue.named("admitted_queries"), self.running.named("running_queries")]
    }

    pub(crate) fn take_queue_slot(&self, tenant: &Tenant) -> Result<QueueSlot, ApiError> {
        let Some(slot) = self.queue.try_acquire_for(tenant, self.access.share(tenant), 1) else {
            return Err(if self.queue.free() > 0 {
                let what = "has too many queries that are running or waiting";
                let over = self.access.account(tenant).refuse(what, RETRY_AFTER_S);
                ApiError::new(ApiErrorKind::TenantLimit, over.to_string())
            } else {
                ApiError::new(
                    ApiErrorKind::Unavailable,
                    "too many queries are running and waiting; try again later, or query shorter time ranges",
                )
            });
        };
        let budget = QueryBudget::Shared { tenant: tenant.clone(), all_bytes: self.memory_bytes };
        Ok(QueueSlot { tenant: tenant.clone(), memory: CountedQuery::start(budget), _held: slot })
    }

    /// Waits until a queued request has a running slot. A request with the memory lock goes ahead
    /// of its tenant's others, since other tenants may be waiting for the lock.
    pub(super) async fn wait_to_run(&self, slot: &QueueSlot) -> Running {
        let tenant = &slot.tenant;
        let acquire = async |slots: &Budget<Tenant>, share| {
            if slot.memory.has_lock() {
                slots.acquire_first_for(tenant, share, 1).await
            } else {
                slots.acquire_for(tenant, share, 1).await
            }
        };
        let limit = self.access.tenant_registry().limits(tenant).concurrent_queries;
        let own = limit.map_or(Share::All, |limit| Share::AtMost(limit as usize));
        let tenant_slot = acquire(&self.per_tenant, own).await;
        let share = if limit.is_some() { Share::All } else { self.access.share(tenant) };
        let running = Arc::new(Mutex::new(Some(acquire(&self.running, share).await)));
        let account = self.access.account(tenant);
        account.running_queries.add(1);
        let admitted = Admitted { running };
        Running { admitted, account, _tenant_slot: tenant_slot }
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;

    use super::*;

    fn admission(max_running: usize, max_waiting: usize) -> Admission {
        Admission::new(&Options { max_running, max_waiting, ..Options::default() }, Arc::default())
    }

    async fn start(
        admission: &Admission,
        tenant: &str,
    ) -> Result<(QueueSlot, Running), ApiErrorKind> {
        let tenant = Tenant::new(tenant).unwrap();
        let slot = admission.take_queue_slot(&tenant).map_err(|error| error.kind)?;
        let running = admission.wait_to_run(&slot).await;
        Ok((slot, running))
    }

    #[tokio::test]
    async fn waiting_queries_run_later_and_further_ones_are_rejected() {
        let admission = admission(1, 1);
        let first = start(&admission, "default").await.unwrap();
        let mut second = Box::pin(start(&admission, "default"));
        assert!(poll!(&mut second).is_pending());
        assert_eq!(start(&admission, "default").await.err(), Some(ApiErrorKind::Unavailable));
        drop(first);
        assert!(second.await.is_ok());
    }

    #[tokio::test]
    async fn a_tenant_leaves_slots_for_the_queries_of_others() {
        let admission = admission(2, 2);
        let _first = start(&admission, "noisy").await.unwrap();
        let mut second = Box::pin(start(&admission, "noisy"));
        assert!(poll!(&mut second).is_pending());
        assert_eq!(start(&admission, "noisy").await.err(), Some(ApiErrorKind::TenantLimit));
        assert!(start(&admission, "quiet").await.is_ok());
    }

    #[tokio::test]
    async fn large_query_lets_others_run() {
        let admission = admission(1, 64);
        let (_slot, large) = start(&admission, "default").await.unwrap();
        assert!(poll!(Box::pin(start(&admission, "default"))).is_pending());
        large.admitted.release_slot();
        assert!(start(&admission, "default").await.is_ok());
    }
}
