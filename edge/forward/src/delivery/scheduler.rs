//! Start-time fair queueing: shares the concurrency and the memory of one destination among the
//! tenants.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use tributary_model::Tenant;
use tributary_runtime::{Gauge, fits_share};

use super::messages;
use super::retry_limits::RetryLimits;
use crate::destination::Destination;

/// The memory for the messages in flight to all destinations, in bytes. Each destination gets an
/// equal part, and can exceed that by one round.
const ALL_MESSAGES_BYTES: u64 = 64 << 20;
/// The maximum part of `ALL_MESSAGES_BYTES` that one destination gets, in bytes.
const DESTINATION_MESSAGES_BYTES: u64 = 16 << 20;
/// The maximum size of a round that gets its memory from the destination's reserve, in bytes.
const SMALL_ROUND_BYTES: u64 = 2 << 20;
/// The minimum that a message counts against its tenant's share of the throughput, in bytes.
const MIN_COST_BYTES: u64 = 1 << 10;

/// Shares one destination's memory and slots among the tenants. There is a slot for each request
/// that may be in flight.
///
/// A free slot goes to the waiting tenant that has sent the fewest bytes, which is start-time fair
/// queueing. A `Budget` of slots would count requests, whose sizes differ by a factor of 1,000.
///
/// A single large round can fill the destination's part of the memory until its request times out.
/// So the destination has a **reserve** of the same size, from which each tenant that holds no
/// memory can have one small round.
pub(crate) struct Scheduler {
    pub(crate) destination: Destination,
    memory: Arc<MessageMemory>,
    state: Mutex<State>,
    pub(super) retries: RetryLimits,
}

/// The memory budget for the messages in flight to all destinations. It counts the destinations'
/// schedulers, since each gets an equal part.
#[derive(Default)]
pub(crate) struct MessageMemory {
    schedulers: Gauge,
}

/// A permit to send one round to a destination: a concurrency slot, and the memory for the round's
/// messages. Both are freed when it is dropped.
pub(super) struct Grant {
    scheduler: Arc<Scheduler>,
    tenant: Tenant,
    held: Resources,
}

#[derive(Clone, Copy, Default)]
struct Resources {
    slots: u64,
    bytes: u64,
    reserve_bytes: u64,
}

#[derive(Default)]
struct State {
    used: Resources,
    /// The virtual time of the fair queueing: the highest `sent_bytes` that a tenant had when it
    /// was given a slot. A tenant that begins to wait starts from here, so it cannot save up credit
    /// while it is idle.
    virtual_bytes: u64,
    tenants: BTreeMap<Tenant, TenantState>,
}

#[derive(Default)]
struct TenantState {
    held: Resources,
    sent_bytes: u64,
    /// Whether other tenants use the destination too, so that this one may hold only a share of its
    /// slots and memory.
    is_shared: bool,
    waiting: VecDeque<Waiter>,
}

/// The memory that a sender asks for when it waits for a concurrency slot.
#[derive(Clone, Copy)]
pub(super) enum Need {
    /// The waiter has its memory already.
    Nothing,
    /// The waiter takes the memory for a round of any size if that is free, and otherwise that for
    /// a small round from the reserve.
    SmallRound,
    AnyRound,
}

struct Waiter {
    need: Need,
    answer: oneshot::Sender<Grant>,
}

const ANSWERED: &str = "a waiter stays in its queue until it has a slot";

impl Scheduler {
    pub(crate) fn new(destination: Destination, memory: Arc<MessageMemory>) -> Arc<Self> {
        memory.schedulers.add(1);
        let retries = RetryLimits::new(destination.concurrency);
        Arc::new(Scheduler { destination, memory, state: Mutex::default(), retries })
    }

    /// Waits for a slot, and for the memory of a round.
    pub(super) async fn acquire(
        self: &Arc<Self>,
        tenant: &Tenant,
        is_shared: bool,
        need: Need,
    ) -> Grant {
        let (answer, answered) = oneshot::channel();
        self.change(tenant, |tenant_state, _, virtual_bytes| {
            tenant_state.is_shared = is_shared && self.destination.tenants.len() != 1;
            tenant_state.sent_bytes = tenant_state.sent_bytes.max(virtual_bytes);
            tenant_state.waiting.push_back(Waiter { need, answer });
        });
        answered.await.expect(ANSWERED)
    }

    /// Applies `change` to a tenant's state and to the resources that all tenants hold together,
    /// and then grants free slots to waiting senders.
    fn change(
        self: &Arc<Self>,
        tenant: &Tenant,
        change: impl FnOnce(&mut TenantState, &mut Resources, u64),
    ) {
        let mut state = self.state.lock();
        let State { used, virtual_bytes, tenants } = &mut *state;
        change(tenants.entry(tenant.clone()).or_default(), used, *virtual_bytes);
        self.serve(state);
    }

    fn serve(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let part_bytes = ALL_MESSAGES_BYTES / self.memory.schedulers.get();
        let part_bytes = part_bytes.min(DESTINATION_MESSAGES_BYTES);
        let slots = self.destination.concurrency as u64;
        let limit = Resources { slots, bytes: part_bytes, reserve_bytes: part_bytes };
        let round_bytes = messages::max_bytes(&self.destination) as u64;
        let State { used, virtual_bytes, tenants } = &mut *state;
        // A tenant that is ahead of the others is remembered while the destination is busy.
        tenants.retain(|_, tenant_state| {
            tenant_state.waiting.retain(|waiter| !waiter.answer.is_closed());
            tenant_state.is_active() || (used.slots > 0 && tenant_state.sent_bytes > *virtual_bytes)
        });
        let mut granted = Vec::new();
        while let Some(((position, held), tenant, tenant_state)) = tenants
            .iter_mut()
            .filter_map(|(tenant, tenant_state)| {
                Some((tenant_state.next_to_serve(*used, limit, round_bytes)?, tenant, tenant_state))
            })
            .min_by_key(|(_, _, tenant_state)| tenant_state.sent_bytes)
        {
            let answer = tenant_state.waiting.remove(position).expect("it was just found").answer;
            tenant_state.held.replace(Resources::default(), held);
            used.replace(Resources::default(), held);
            *virtual_bytes = tenant_state.sent_bytes.max(*virtual_bytes);
            granted.push((answer, Grant { scheduler: self.clone(), tenant: tenant.clone(), held }));
        }
        // The grant of a waiter that has just given up is dropped, which needs the lock.
        drop(state);
        for (answer, grant) in granted {
            drop(answer.send(grant));
        }
    }
}

impl Drop for Scheduler {
    fn drop(&mut self) {
        self.memory.schedulers.sub(1);
    }
}

impl Grant {
    /// Whether the granted memory comes from the destination's reserve, and so is only enough for a
    /// round of up to `SMALL_ROUND_BYTES`.
    pub(super) fn is_small(&self) -> bool {
        self.held.reserve_bytes > 0
    }

    /// Adjusts the granted memory to `bytes`, the actual size of the round's messages. Returns
    /// `false` if the grant comes from the reserve and they are too large for a small round.
    pub(super) fn try_set_bytes(&mut self, bytes: usize) -> bool {
        let bytes = bytes as u64;
        if !self.is_small() {
            self.hold(Resources { bytes, ..self.held });
        } else if bytes <= SMALL_ROUND_BYTES {
            self.hold(Resources { reserve_bytes: bytes, ..self.held });
        } else {
            return false;
        }
        true
    }

    /// Counts a message against the tenant's share of the destination's throughput.
    pub(super) fn charge(&self, bytes: usize) {
        let mut state = self.scheduler.state.lock();
        let tenant_state = state.tenants.get_mut(&self.tenant).expect("it holds a slot");
        tenant_state.sent_bytes += MIN_COST_BYTES.max(bytes as u64);
    }

    /// Gives up the slot so that tenants that have sent less go first, and waits for a slot again.
    /// The grant keeps its memory.
    pub(super) async fn pass(&mut self) {
        let (answer, answered) = oneshot::channel();
        self.scheduler.change(&self.tenant, |tenant_state, _, _| {
            tenant_state.waiting.push_front(Waiter { need: Need::Nothing, answer });
        });
        self.hold(Resources { slots: 0, ..self.held });
        let mut next = answered.await.expect(ANSWERED);
        self.held.slots = std::mem::take(&mut next.held.slots);
    }

    fn hold(&mut self, new: Resources) {
        let old = std::mem::replace(&mut self.held, new);
        self.scheduler.change(&self.tenant, |tenant_state, used, _| {
            tenant_state.held.replace(old, new);
            used.replace(old, new);
        });
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.hold(Resources::default());
    }
}

impl TenantState {
    fn is_active(&self) -> bool {
        self.held.slots > 0 || self.holds_memory() || !self.waiting.is_empty()
    }

    fn holds_memory(&self) -> bool {
        self.held.bytes > 0 || self.held.reserve_bytes > 0
    }

    /// Finds the first of this tenant's waiting senders that can be granted a slot now. Returns its
    /// position in `waiting`, and the resources that it gets. A tenant whose requests hang leaves
    /// half of the slots to the others.
    fn next_to_serve(
        &self,
        used: Resources,
        limit: Resources,
        round_bytes: u64,
    ) -> Option<(usize, Resources)> {
        let free_slots = limit.slots - used.slots;
        let free_bytes = limit.bytes.saturating_sub(used.bytes);
        let has_slot = free_slots > 0
            && (!self.is_shared
                || self.held.slots == 0
                || fits_share(self.held.slots + 1, free_slots - 1));
        if !has_slot {
            return None;
        }
        let has_memory =
            free_bytes > 0 && (!self.is_shared || fits_share(self.held.bytes, free_bytes / 2));
        let has_reserve = used.reserve_bytes < limit.reserve_bytes && !self.holds_memory();
        let slot = Resources { slots: 1, ..Resources::default() };
        self.waiting.iter().enumerate().find_map(|(position, waiter)| {
            let granted = match waiter.need {
                Need::Nothing => slot,
                _ if has_memory => Resources { bytes: round_bytes, ..slot },
                Need::SmallRound if has_reserve => {
                    Resources { reserve_bytes: SMALL_ROUND_BYTES, ..slot }
                }
                _ => return None,
            };
            Some((position, granted))
        })
    }
}

impl Resources {
    /// Subtracts `old` from these totals, and adds `new`.
    fn replace(&mut self, old: Resources, new: Resources) {
        self.slots = self.slots - old.slots + new.slots;
        self.bytes = self.bytes - old.bytes + new.bytes;
        self.reserve_bytes = self.reserve_bytes - old.reserve_bytes + new.reserve_bytes;
    }
}
