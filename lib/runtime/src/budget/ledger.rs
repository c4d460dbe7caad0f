//! The accounts and queues of a budget, which decide whose request is served next. No IO.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::metrics::BudgetMetrics;
use super::share::Share;

/// What each tenant `K` holds and waits for. `W` is the way to wake a request.
pub(super) struct Ledger<K, W> {
    free: usize,
    /// The number of requests in all queues.
    waiting: usize,
    /// The smallest amount that has ever been waited for. While less is free, the tenants need not
    /// be searched.
    least_amount: usize,
    /// A logical clock that advances whenever something is taken or freed.
    clock: u64,
    /// The tenants that hold or wait for something.
    accounts: BTreeMap<K, Account<W>>,
    metrics: Arc<BudgetMetrics>,
}

pub(super) struct Request<W> {
    pub(super) amount: usize,
    pub(super) share: Share,
    pub(super) waiter: W,
}

struct Account<W> {
    held: usize,
    /// The share of the tenant's latest request, so that a new limit applies to its whole queue.
    share: Share,
    /// The value of `clock` when the tenant last took or freed something, or began to wait.
    served: u64,
    queue: VecDeque<Request<W>>,
}

impl<K: Ord + Clone, W> Ledger<K, W> {
    pub(super) fn new(capacity: usize, metrics: Arc<BudgetMetrics>) -> Self {
        metrics.capacity.add(capacity as u64);
        let accounts = BTreeMap::new();
        Ledger { free: capacity, waiting: 0, least_amount: usize::MAX, clock: 0, accounts, metrics }
    }

    pub(super) fn free(&self) -> usize {
        self.free
    }

    /// Takes `amount` for a permit that holds `own` already, unless that would exceed the capacity
    /// or the tenant's share, or overtake a request that waits.
    pub(super) fn try_take(&mut self, tenant: &K, share: Share, own: usize, amount: usize) -> bool {
        let account = self.accounts.get(tenant);
        let held = account.map_or(0, |account| account.held);
        let fits = amount <= self.free
            && share.allows(held, own, amount, self.free)
            && account.is_none_or(|account| account.queue.is_empty())
            && self.next_tenant().is_none();
        if fits {
            self.take(tenant, amount);
        }
        fits
    }

    pub(super) fn release(&mut self, tenant: &K, amount: usize) {
        self.free += amount;
        self.metrics.used.sub(amount as u64);
        self.clock += 1;
        let account = self.accounts.get_mut(tenant).expect("a tenant that holds something has one");
        account.held -= amount;
        // A tenant that has begun to wait meanwhile comes first.
        account.served = self.clock;
        self.close_if_idle(tenant);
    }

    pub(super) fn push_front(&mut self, tenant: &K, request: Request<W>) {
        self.queue_for(tenant, &request).push_front(request);
    }

    pub(super) fn push_back(&mut self, tenant: &K, request: Request<W>) {
        self.queue_for(tenant, &request).push_back(request);
    }

    /// Removes those requests of a tenant whose waiters have given up.
    pub(super) fn withdraw(&mut self, tenant: &K, has_given_up: impl Fn(&W) -> bool) {
        let Some(account) = self.accounts.get_mut(tenant) else { return };
        let before = account.queue.len();
        account.queue.retain(|request| !has_given_up(&request.waiter));
        let withdrawn = before - account.queue.len();
        self.count_dequeued(withdrawn);
        self.close_if_idle(tenant);
    }

    /// Takes the amount of the request that comes next, and returns that request if it fits.
    pub(super) fn serve_next(&mut self) -> Option<(K, Request<W>)> {
        if self.free < self.least_amount {
            return None;
        }
        let tenant = self.next_tenant()?.clone();
        let queue = &mut self.accounts.get_mut(&tenant)?.queue;
        if queue.front()?.amount > self.free {
            return None;
        }
        let request = queue.pop_front()?;
        self.count_dequeued(1);
        self.take(&tenant, request.amount);
        self.close_if_idle(&tenant);
        Some((tenant, request))
    }

    pub(super) fn has_waiting_besides(&self, tenant: &K) -> bool {
        self.accounts.iter().any(|(other, account)| other != tenant && !account.queue.is_empty())
    }

    /// The tenant whose first request comes next, whether or not its amount is free yet.
    fn next_tenant(&self) -> Option<&K> {
        if self.waiting == 0 {
            return None;
        }
        let within_share = self.accounts.iter().filter(|(_, account)| {
            let first = account.queue.front();
            first
                .is_some_and(|first| account.share.allows(account.held, 0, first.amount, self.free))
        });
        let (tenant, _) = within_share.min_by_key(|(_, account)| (account.held, account.served))?;
        Some(tenant)
    }

    fn take(&mut self, tenant: &K, amount: usize) {
        if amount == 0 {
            return;
        }
        self.free -= amount;
        self.metrics.used.add(amount as u64);
        self.clock += 1;
        let now = self.clock;
        let account = self.open(tenant);
        account.held += amount;
        account.served = now;
    }

    fn queue_for(&mut self, tenant: &K, request: &Request<W>) -> &mut VecDeque<Request<W>> {
        self.least_amount = self.least_amount.min(request.amount);
        self.waiting += 1;
        self.metrics.waiting.add(1);
        let account = self.open(tenant);
        account.share = request.share;
        &mut account.queue
    }

    fn count_dequeued(&mut self, requests: usize) {
        self.waiting -= requests;
        self.metrics.waiting.sub(requests as u64);
    }

    fn open(&mut self, tenant: &K) -> &mut Account<W> {
        let new =
            Account { held: 0, share: Share::All, served: self.clock, queue: VecDeque::new() };
        self.accounts.entry(tenant.clone()).or_insert(new)
    }

    fn close_if_idle(&mut self, tenant: &K) {
        let account = self.accounts.get(tenant);
        if account.is_some_and(|account| account.held == 0 && account.queue.is_empty()) {
            self.accounts.remove(tenant);
        }
    }
}

impl<K, W> Drop for Ledger<K, W> {
    /// Permits keep their budget alive, so all of its capacity is free by now.
    fn drop(&mut self) {
        self.metrics.capacity.sub(self.free as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_that_holds_and_awaits_nothing_is_forgotten() {
        let mut ledger = Ledger::new(1, Arc::default());
        assert!(ledger.try_take(&"holds", Share::All, 0, 1));
        assert!(!ledger.try_take(&"is-refused", Share::All, 0, 1));
        ledger.push_back(&"gives-up", Request { amount: 1, share: Share::All, waiter: () });
        assert_eq!(ledger.accounts.len(), 2);
        ledger.withdraw(&"gives-up", |()| true);
        ledger.release(&"holds", 1);
        assert!(ledger.accounts.is_empty());
    }
}
