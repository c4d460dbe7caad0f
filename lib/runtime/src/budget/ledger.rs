//! The accounts and queues of a budget, which decide whose request is served next. No IO.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::metrics::BudgetMetrics;
use super::share::Share;

/// What each tenant `K` holds and waits for. `W` is the way to wake a request.
pub(super) struct Ledger<K, W> {
    free: usize,
    /// The tenants that have a queue, in the order in which they are served.
    waiting: BTreeSet<(Rank, K)>,
    /// The smallest amount that has ever been waited for. While less is free, the tenants need not
    /// be searched.
    least_amount: usize,
    /// A logical clock that advances whenever something is taken or freed.
    clock: u64,
    /// The tenants that hold or wait for something.
    accounts: BTreeMap<K, Account<W>>,
    metrics: Arc<BudgetMetrics>,
}

/// A tenant's position among the waiting tenants: the amount that it holds, then the logical time
/// at which it was last served. The lowest rank is served first.
type Rank = (usize, u64);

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
        Ledger {
            free: capacity,
            waiting: BTreeSet::new(),
            least_amount: usize::MAX,
            clock: 0,
            accounts: BTreeMap::new(),
            metrics,
        }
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
        let now = self.clock;
        self.change(tenant, |account| {
            account.held -= amount;
            // A tenant that has begun to wait meanwhile comes first.
            account.served = now;
        });
    }

    pub(super) fn push_front(&mut self, tenant: &K, request: Request<W>) {
        self.enqueue(tenant, request, VecDeque::push_front);
    }

    pub(super) fn push_back(&mut self, tenant: &K, request: Request<W>) {
        self.enqueue(tenant, request, VecDeque::push_back);
    }

    /// Removes those requests of a tenant whose waiters have given up.
    pub(super) fn withdraw(&mut self, tenant: &K, has_given_up: impl Fn(&W) -> bool) {
        let withdrawn = self.change(tenant, |account| {
            let before = account.queue.len();
            account.queue.retain(|request| !has_given_up(&request.waiter));
            before - account.queue.len()
        });
        self.metrics.waiting.sub(withdrawn as u64);
    }

    /// Serves the next waiting request if its amount is free: charges that amount to its tenant,
    /// and returns both.
    pub(super) fn serve_next(&mut self) -> Option<(K, Request<W>)> {
        if self.free < self.least_amount {
            return None;
        }
        let tenant = self.next_tenant()?.clone();
        let free = self.free;
        let request = self
            .change(&tenant, |account| account.queue.pop_front_if(|first| first.amount <= free))?;
        self.metrics.waiting.sub(1);
        self.take(&tenant, request.amount);
        Some((tenant, request))
    }

    pub(super) fn has_waiting_besides(&self, tenant: &K) -> bool {
        self.waiting.iter().any(|(_, other)| other != tenant)
    }

    /// The tenant whose first request comes next, whether or not its amount is free yet.
    fn next_tenant(&self) -> Option<&K> {
        self.waiting.iter().map(|(_, tenant)| tenant).find(|tenant| {
            let Account { held, share, queue, .. } = &self.accounts[*tenant];
            queue.front().is_some_and(|first| share.allows(*held, 0, first.amount, self.free))
        })
    }

    fn take(&mut self, tenant: &K, amount: usize) {
        if amount == 0 {
            return;
        }
        self.free -= amount;
        self.metrics.used.add(amount as u64);
        self.clock += 1;
        let now = self.clock;
        self.change(tenant, |account| {
            account.held += amount;
            account.served = now;
        });
    }

    fn enqueue(
        &mut self,
        tenant: &K,
        request: Request<W>,
        push: fn(&mut VecDeque<Request<W>>, Request<W>),
    ) {
        self.least_amount = self.least_amount.min(request.amount);
        self.metrics.waiting.add(1);
        self.change(tenant, |account| {
            account.share = request.share;
            push(&mut account.queue, request);
        });
    }

    /// Applies `change` to a tenant's account. All changes go through here, so that `waiting` stays
    /// in order, and a tenant that holds and awaits nothing is forgotten.
    fn change<T>(&mut self, tenant: &K, change: impl FnOnce(&mut Account<W>) -> T) -> T {
        let new =
            Account { held: 0, share: Share::All, served: self.clock, queue: VecDeque::new() };
        let account = self.accounts.entry(tenant.clone()).or_insert(new);
        if !account.queue.is_empty() {
            self.waiting.remove(&((account.held, account.served), tenant.clone()));
        }
        let outcome = change(account);
        if !account.queue.is_empty() {
            self.waiting.insert(((account.held, account.served), tenant.clone()));
        } else if account.held == 0 {
            self.accounts.remove(tenant);
        }
        outcome
    }
}

impl<K, W> Drop for Ledger<K, W> {
    /// Subtracts this budget's capacity from the metrics. Permits keep their budget alive, so all
    /// of its capacity is free by now.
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
