//! Limits the number of running and of waiting queries, of all tenants and of each one.

use std::sync::{Arc, Mutex};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tributary_access::{Access, Account, TenantSlots};
use tributary_spanmetrics::Tenant;

use super::error::{ApiError, ApiErrorKind, RETRY_AFTER_S};
use super::options::Options;

pub(super) struct QueryLimiter {
    running: Arc<Semaphore>,
    /// Permits for running and waiting queries together. Without a free one, a query is rejected at once: it would
    /// probably time out while it waits.
    admitted: Semaphore,
    max_running: usize,
    max_admitted: usize,
    /// The same two for each tenant. One among others gets half of each, unless its limit for running queries says otherwise.
    tenant_running: TenantSlots,
    tenant_admitted: TenantSlots,
    access: Arc<Access>,
}

/// Held while a query runs.
pub(super) struct QueryPermit<'a> {
    running: RunningSlot,
    _admitted: SemaphorePermit<'a>,
    _of_tenant: [OwnedSemaphorePermit; 2],
    account: Arc<Account>,
}

/// A query's permit to run. A large query gives it back early, since it waits for other large ones.
#[derive(Clone, Default)]
pub(super) struct RunningSlot(Arc<Mutex<Option<OwnedSemaphorePermit>>>);

impl RunningSlot {
    pub(super) fn release(&self) {
        drop(self.0.lock().expect("nothing panics while it is held").take());
    }
}

impl Drop for QueryPermit<'_> {
    fn drop(&mut self) {
        self.running.release();
        self.account.running_queries.sub(1);
    }
}

impl QueryLimiter {
    pub(super) fn new(options: &Options, access: Arc<Access>) -> Self {
        let max_admitted = options.max_running + options.max_waiting;
        QueryLimiter {
            running: Arc::new(Semaphore::new(options.max_running)),
            admitted: Semaphore::new(max_admitted),
            max_running: options.max_running,
            max_admitted,
            tenant_running: TenantSlots::default(),
            tenant_admitted: TenantSlots::default(),
            access,
        }
    }

    /// Waits until the query may run.
    pub(super) async fn acquire(
        &self,
        tenant: &Tenant,
        slot: RunningSlot,
    ) -> Result<QueryPermit<'_>, ApiError> {
        let admitted = self.admitted.try_acquire().map_err(|_| {
            ApiError::new(
                ApiErrorKind::Unavailable,
                "too many queries are running and waiting; try again later, or query shorter time ranges",
            )
        })?;
        let account = self.access.account(tenant);
        let is_shared = self.access.is_shared(tenant);
        let places = if is_shared { self.max_admitted.div_ceil(2) } else { self.max_admitted };
        let own_admitted =
            self.tenant_admitted.of(tenant, places).try_acquire_owned().map_err(|_| {
                let over = account
                    .refuse("has too many queries that are running or waiting", RETRY_AFTER_S);
                ApiError::new(ApiErrorKind::TenantLimit, over.to_string())
            })?;
        let limit = self.access.directory().limits(tenant).running_queries;
        let usual = if is_shared { self.max_running.div_ceil(2) } else { self.max_admitted };
        let own_running =
            self.tenant_running.of(tenant, limit.map_or(usual, |limit| limit as usize));
        let own_running = own_running.acquire_owned().await.expect("never closed");
        let running = self.running.clone().acquire_owned().await.expect("never closed");
        *slot.0.lock().expect("nothing panics while it is held") = Some(running);
        account.running_queries.add(1);
        Ok(QueryPermit {
            running: slot,
            _admitted: admitted,
            _of_tenant: [own_admitted, own_running],
            account,
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;

    use super::*;

    fn limiter(max_running: usize, max_waiting: usize) -> QueryLimiter {
        QueryLimiter::new(
            &Options { max_running, max_waiting, ..Options::default() },
            Arc::default(),
        )
    }

    async fn acquire<'a>(
        limiter: &'a QueryLimiter,
        tenant: &str,
    ) -> Result<QueryPermit<'a>, ApiErrorKind> {
        limiter
            .acquire(&Tenant::new(tenant).unwrap(), RunningSlot::default())
            .await
            .map_err(|error| error.kind)
    }

    #[tokio::test]
    async fn waiting_queries_run_later_and_further_ones_are_rejected() {
        let limiter = limiter(1, 1);
        let first = acquire(&limiter, "default").await.unwrap();
        let mut second = Box::pin(acquire(&limiter, "default"));
        assert!(poll!(&mut second).is_pending());
        assert_eq!(acquire(&limiter, "default").await.err(), Some(ApiErrorKind::Unavailable));
        drop(first);
        assert!(second.await.is_ok());
    }

    #[tokio::test]
    async fn a_tenant_leaves_places_for_the_queries_of_others() {
        let limiter = limiter(2, 2);
        let _first = acquire(&limiter, "noisy").await.unwrap();
        let mut second = Box::pin(acquire(&limiter, "noisy"));
        assert!(poll!(&mut second).is_pending());
        assert_eq!(acquire(&limiter, "noisy").await.err(), Some(ApiErrorKind::TenantLimit));
        assert!(acquire(&limiter, "quiet").await.is_ok());
    }

    #[tokio::test]
    async fn large_query_lets_others_run() {
        let (limiter, slot) = (limiter(1, 64), RunningSlot::default());
        let large = limiter.acquire(&Tenant::default(), slot.clone()).await.unwrap();
        assert!(poll!(Box::pin(acquire(&limiter, "default"))).is_pending());
        slot.release();
        assert!(acquire(&limiter, "default").await.is_ok());
        drop(large);
    }
}
