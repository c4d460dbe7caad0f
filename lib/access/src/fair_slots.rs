//! A number of slots that are shared fairly among tenants.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use tributary_model::Tenant;

use crate::share::fits_share;

/// A semaphore that is fair to tenants, however many requests each of them has. A free slot goes to
/// the waiting tenant that holds the fewest, and among those to the one that was served longest
/// ago. The requests of one tenant are served in order. Clones share the slots.
#[derive(Clone, Debug)]
pub struct FairSlots(Arc<Mutex<State>>);

/// The share of the slots that one tenant may hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    All,
    /// No more than are left for others: see [`fits_share`].
    Fair,
    AtMost(usize),
}

/// One of the [`FairSlots`]. It is freed when it is dropped.
#[derive(Debug)]
pub struct Slot {
    slots: FairSlots,
    tenant: Tenant,
}

#[derive(Debug)]
struct State {
    free: usize,
    /// A clock that advances whenever a slot is given out or freed.
    clock: u64,
    /// The tenants that hold or await a slot.
    tenants: BTreeMap<Tenant, TenantQueue>,
}

#[derive(Debug)]
struct TenantQueue {
    held: usize,
    share: Share,
    /// The value of `clock` when the tenant took or freed a slot last, or began to wait.
    served: u64,
    waiting: VecDeque<Waiter>,
}

type Waiter = oneshot::Sender<Slot>;

impl FairSlots {
    pub fn new(slots: usize) -> Self {
        FairSlots(Arc::new(Mutex::new(State { free: slots, clock: 0, tenants: BTreeMap::new() })))
    }

    /// Waits for a slot. The caller has to limit how many requests wait.
    pub async fn acquire(&self, tenant: &Tenant, share: Share) -> Slot {
        self.enqueue(tenant, share).await.expect(ANSWERED)
    }

    /// Waits for a slot ahead of the tenant's other requests.
    pub async fn acquire_first(&self, tenant: &Tenant, share: Share) -> Slot {
        self.enqueue_with(tenant, share, VecDeque::push_front).await.expect(ANSWERED)
    }

    /// Takes a slot if the tenant can have one at once.
    pub fn try_acquire(&self, tenant: &Tenant, share: Share) -> Option<Slot> {
        self.enqueue(tenant, share).try_recv().ok()
    }

    fn enqueue(&self, tenant: &Tenant, share: Share) -> oneshot::Receiver<Slot> {
        self.enqueue_with(tenant, share, VecDeque::push_back)
    }

    fn enqueue_with(
        &self,
        tenant: &Tenant,
        share: Share,
        push: fn(&mut VecDeque<Waiter>, Waiter),
    ) -> oneshot::Receiver<Slot> {
        let (send, receive) = oneshot::channel();
        let mut state = self.0.lock();
        let new = TenantQueue { held: 0, share, served: state.clock, waiting: VecDeque::new() };
        let queue = state.tenants.entry(tenant.clone()).or_insert(new);
        queue.share = share;
        push(&mut queue.waiting, send);
        self.grant(state);
        receive
    }

    /// Gives free slots to those that wait.
    fn grant(&self, mut state: MutexGuard<'_, State>) {
        let State { free, clock, tenants } = &mut *state;
        tenants.retain(|_, queue| {
            queue.waiting.retain(|waiter| !waiter.is_closed());
            queue.held > 0 || !queue.waiting.is_empty()
        });
        let mut granted = Vec::new();
        while let Some((tenant, queue)) = tenants
            .iter_mut()
            .filter(|(_, queue)| queue.may_take(*free))
            .min_by_key(|(_, queue)| (queue.held, queue.served))
        {
            *free -= 1;
            *clock += 1;
            queue.held += 1;
            queue.served = *clock;
            let slot = Slot { slots: self.clone(), tenant: tenant.clone() };
            granted.push((queue.waiting.pop_front().expect("it has a waiter"), slot));
        }
        // The slot of a waiter that has just given up is dropped, which needs the lock.
        drop(state);
        granted.into_iter().for_each(|(waiter, slot)| drop(waiter.send(slot)));
    }
}

const ANSWERED: &str = "a waiter stays in its queue until it has a slot";

impl TenantQueue {
    fn may_take(&self, free: usize) -> bool {
        !self.waiting.is_empty()
            && free > 0
            && match self.share {
                Share::All => true,
                Share::Fair => self.held == 0 || fits_share(self.held as u64 + 1, free as u64 - 1),
                Share::AtMost(limit) => self.held < limit,
            }
    }
}

impl Slot {
    pub fn is_awaited_by_other_tenant(&self) -> bool {
        let state = self.slots.0.lock();
        let mut others = state.tenants.iter().filter(|(tenant, _)| **tenant != self.tenant);
        others.any(|(_, queue)| queue.waiting.iter().any(|waiter| !waiter.is_closed()))
    }

    /// Lets waiting tenants go first, and takes a slot again ahead of this tenant's other requests.
    pub async fn pass(self) -> Slot {
        let (send, receive) = oneshot::channel();
        self.slots.0.lock().queue_of(&self.tenant).waiting.push_front(send);
        drop(self);
        receive.await.expect(ANSWERED)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.slots.0.lock();
        state.free += 1;
        state.clock += 1;
        // A tenant that has begun to wait meanwhile comes first.
        let now = state.clock;
        let queue = state.queue_of(&self.tenant);
        queue.held -= 1;
        queue.served = now;
        self.slots.grant(state);
    }
}

impl State {
    fn queue_of(&mut self, holder: &Tenant) -> &mut TenantQueue {
        self.tenants.get_mut(holder).expect("a tenant has a queue while it holds a slot")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tenant(name: &str) -> Tenant {
        Tenant::new(name).unwrap()
    }

    #[test]
    fn a_fair_share_leaves_slots_for_each_further_tenant() {
        let slots = FairSlots::new(16);
        let take_all = |name| {
            Vec::from_iter(std::iter::from_fn(|| slots.try_acquire(&tenant(name), Share::Fair)))
        };
        let held = ["a", "b", "c", "d", "e", "f"].map(take_all);
        assert_eq!(held.each_ref().map(Vec::len), [8, 4, 2, 1, 1, 0]);
        drop(held);
        assert_eq!(take_all("f").len(), 8);
    }

    #[tokio::test]
    async fn tenants_take_turns_however_many_requests_each_has() {
        let slots = FairSlots::new(1);
        let order = Arc::new(Mutex::new(String::new()));
        let mut first = slots.acquire(&tenant("a"), Share::All).await;
        let mut waiting = tokio::task::JoinSet::new();
        for name in ["a", "a", "a", "b", "b", "c"] {
            let slot = slots.enqueue(&tenant(name), Share::All);
            let order = order.clone();
            waiting.spawn(async move {
                let _slot = slot.await;
                order.lock().push_str(name);
            });
        }
        drop(slots.enqueue(&tenant("gives-up"), Share::All));
        first = first.pass().await;
        assert_eq!(*order.lock(), "bc", "the tenant's own requests still wait");
        drop(first);
        waiting.join_all().await;
        assert_eq!(*order.lock(), "bcbaaa");
    }
}
