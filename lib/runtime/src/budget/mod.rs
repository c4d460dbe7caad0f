//! Backpressure, load shedding and admission control: a [`Budget`] of bytes or slots, of which each
//! tenant gets a [`Share`] (decision 0102).
//!
//! Work takes a [`Permit`] before it uses the resource, and frees the resource by dropping the
//! permit. The caller chooses what happens while the budget is full:
//!
//! - **Backpressure:** [`Budget::acquire`] waits, which slows down whatever feeds the caller.
//! - **Load shedding:** [`Budget::try_acquire`] and [`Permit::try_grow`] refuse, and the client has
//!   to try again.
//! - **Admission control** for tenants: the methods that end in `_for` also apply the tenant's
//!   share, so that one tenant cannot starve the others.
//!
//! The requests of one tenant are served in order. Among the tenants whose shares allow their next
//! request, the one that holds the least comes first, and then the one that was served longest ago.
//! If that request does not fit yet, the others wait too, so small requests cannot starve it.
//!
//! A budget reads no clock and uses no randomness. A waiting future may be dropped at any time.

mod ledger;
mod metrics;
mod share;

use std::fmt;
use std::sync::Arc;

use ledger::{Ledger, Request};
pub(crate) use metrics::SPECS;
pub use metrics::{BudgetMetrics, NamedBudget};
use parking_lot::{Mutex, MutexGuard};
pub use share::{Share, fits_share};
use tokio::sync::oneshot;

/// A number of bytes or slots that tasks share. `K` names a tenant, and is `()` for a budget
/// without tenants. Clones refer to the same budget.
#[derive(Clone)]
pub struct Budget<K: Ord + Clone = ()>(Arc<Shared<K>>);

/// A part of a [`Budget`]. It is freed when it is dropped.
#[derive(Debug)]
pub struct Permit<K: Ord + Clone = ()> {
    budget: Budget<K>,
    tenant: K,
    share: Share,
    amount: usize,
}

struct Shared<K: Ord + Clone> {
    capacity: usize,
    metrics: Arc<BudgetMetrics>,
    ledger: Mutex<PermitLedger<K>>,
}

type PermitLedger<K> = Ledger<K, oneshot::Sender<Permit<K>>>;

/// A request in the queue of a budget. It is withdrawn when it is dropped.
struct QueuedRequest<K: Ord + Clone> {
    budget: Budget<K>,
    tenant: K,
    permit: oneshot::Receiver<Permit<K>>,
    is_served: bool,
}

/// The end of a tenant's queue at which a request is added.
#[derive(Clone, Copy)]
enum Position {
    First,
    Last,
}

impl Budget {
    /// Waits until `amount` is free. More than the capacity counts as all of it, so such a request
    /// runs alone. The caller has to limit how many requests wait.
    pub async fn acquire(&self, amount: usize) -> Permit {
        self.acquire_for(&(), Share::All, amount).await
    }

    /// Takes `amount` if it is free and no request waits.
    pub fn try_acquire(&self, amount: usize) -> Option<Permit> {
        self.try_acquire_for(&(), Share::All, amount)
    }
}

impl<K: Ord + Clone> Budget<K> {
    pub fn new(capacity: usize) -> Self {
        Self::with_metrics(capacity, Arc::default())
    }

    /// Creates a budget that adds its figures to existing metrics, for as long as it lives.
    pub fn with_metrics(capacity: usize, metrics: Arc<BudgetMetrics>) -> Self {
        let ledger = Mutex::new(Ledger::new(capacity, metrics.clone()));
        Budget(Arc::new(Shared { capacity, metrics, ledger }))
    }

    pub fn capacity(&self) -> usize {
        self.0.capacity
    }

    pub fn free(&self) -> usize {
        self.ledger().free()
    }

    pub fn used(&self) -> usize {
        self.capacity() - self.free()
    }

    /// The metrics of this budget, to be exported under `name`.
    pub fn named(&self, name: &'static str) -> NamedBudget {
        (name, self.0.metrics.clone())
    }

    /// Waits like [`acquire`](Budget::acquire), and also until the tenant's share allows `amount`.
    pub async fn acquire_for(&self, tenant: &K, share: Share, amount: usize) -> Permit<K> {
        self.enqueue(tenant, share, amount, Position::Last).served().await
    }

    /// Waits like [`acquire_for`](Self::acquire_for), but ahead of the tenant's other requests.
    pub async fn acquire_first_for(&self, tenant: &K, share: Share, amount: usize) -> Permit<K> {
        self.enqueue(tenant, share, amount, Position::First).served().await
    }

    /// Takes `amount` if the tenant can have it at once, without overtaking a request that waits.
    pub fn try_acquire_for(&self, tenant: &K, share: Share, amount: usize) -> Option<Permit<K>> {
        let mut permit = self.empty_permit(tenant, share);
        permit.try_grow(amount).then_some(permit)
    }

    /// Returns a permit that holds nothing until it grows.
    pub fn empty_permit(&self, tenant: &K, share: Share) -> Permit<K> {
        Permit { budget: self.clone(), tenant: tenant.clone(), share, amount: 0 }
    }

    fn enqueue(&self, tenant: &K, share: Share, amount: usize, at: Position) -> QueuedRequest<K> {
        let (waiter, permit) = oneshot::channel();
        // A budget without capacity admits nothing.
        let amount = amount.min(self.capacity().max(1));
        let request = Request { amount, share, waiter };
        let mut ledger = self.ledger();
        match at {
            Position::First => ledger.push_front(tenant, request),
            Position::Last => ledger.push_back(tenant, request),
        }
        self.serve(ledger);
        QueuedRequest { budget: self.clone(), tenant: tenant.clone(), permit, is_served: false }
    }

    /// Gives permits to the waiting requests that can have them now.
    fn serve(&self, mut ledger: MutexGuard<'_, PermitLedger<K>>) {
        let served: Vec<_> = std::iter::from_fn(|| ledger.serve_next()).collect();
        // The permit of a request that has just been withdrawn is dropped, which needs the lock.
        drop(ledger);
        for (tenant, Request { amount, share, waiter }) in served {
            drop(waiter.send(Permit { budget: self.clone(), tenant, share, amount }));
        }
    }

    fn ledger(&self) -> MutexGuard<'_, PermitLedger<K>> {
        self.0.ledger.lock()
    }
}

impl<K: Ord + Clone> fmt::Debug for Budget<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Budget").field("capacity", &self.capacity()).finish_non_exhaustive()
    }
}

impl<K: Ord + Clone> Permit<K> {
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Takes `amount` more if the tenant can have it at once.
    #[must_use]
    pub fn try_grow(&mut self, amount: usize) -> bool {
        self.try_grow_leaving(amount, 0)
    }

    /// Takes `amount` more if the tenant can have it at once, and `reserve` is still free then.
    #[must_use]
    pub fn try_grow_leaving(&mut self, amount: usize, reserve: usize) -> bool {
        let mut ledger = self.budget.ledger();
        let fits = amount.saturating_add(reserve) <= ledger.free()
            && ledger.try_take(&self.tenant, self.share, self.amount, amount);
        if fits {
            self.amount += amount;
        } else {
            self.budget.0.metrics.refused.add(1);
        }
        fits
    }

    /// Frees `amount` of this permit, or all that it holds if that is less.
    pub fn shrink(&mut self, amount: usize) {
        let amount = amount.min(self.amount);
        if amount == 0 {
            return;
        }
        self.amount -= amount;
        let mut ledger = self.budget.ledger();
        ledger.release(&self.tenant, amount);
        self.budget.serve(ledger);
    }

    /// Moves `amount` of this permit to a new one, or all that it holds if that is less.
    #[must_use]
    pub fn split(&mut self, amount: usize) -> Self {
        let mut part = self.budget.empty_permit(&self.tenant, self.share);
        part.amount = amount.min(self.amount);
        self.amount -= part.amount;
        part
    }

    pub fn is_awaited_by_other_tenant(&self) -> bool {
        self.budget.ledger().has_waiting_besides(&self.tenant)
    }

    /// Yields this permit to the tenants that are waiting, and then acquires the same amount again,
    /// ahead of this tenant's other requests.
    pub async fn pass(self) -> Self {
        let next = self.budget.enqueue(&self.tenant, self.share, self.amount, Position::First);
        drop(self);
        next.served().await
    }
}

impl<K: Ord + Clone> Drop for Permit<K> {
    fn drop(&mut self) {
        self.shrink(self.amount);
    }
}

impl<K: Ord + Clone> QueuedRequest<K> {
    async fn served(mut self) -> Permit<K> {
        let permit = (&mut self.permit).await;
        self.is_served = true;
        permit.expect("a request stays in its queue until it is served")
    }
}

impl<K: Ord + Clone> Drop for QueuedRequest<K> {
    fn drop(&mut self) {
        if self.is_served {
            return;
        }
        self.permit.close();
        let mut ledger = self.budget.ledger();
        ledger.withdraw(&self.tenant, oneshot::Sender::is_closed);
        // Smaller requests may have waited behind this one.
        self.budget.serve(ledger);
    }
}

#[cfg(test)]
#[path = "budget_test.rs"]
mod tests;
