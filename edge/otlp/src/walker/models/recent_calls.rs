//! An edge's memory of recent model calls, by which it recognises further spans of a call.
//!
//! A request claims its calls while it is read, so that a request beside it finds them. If it is
//! refused later, its claims are undone, and the next span of each call counts it: usually the
//! retry. The memory is not saved: the journal has only the decisions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU32;
use std::sync::Arc;

use parking_lot::Mutex;
use tributary_model::Tenant;
use tributary_time::NanoTimestamp;

use super::call::{Addition, ModelSpan, Parts};
use super::tenant_calls::TenantCalls;

/// The memory limit for the calls of all tenants, in bytes. Beyond it, the oldest calls of the
/// largest tenant are evicted.
const MAX_BYTES: usize = 16 << 20;
/// How long a call is remembered, in nanoseconds. It covers the retries of an SDK's exporter.
const LIFETIME_NS: u64 = 120 * 1_000_000_000;
/// The maximum length of a request's undo list. Older steps are dropped, since their calls have
/// been evicted by then.
const MAX_UNDONE: usize = 64 << 10;

#[derive(Debug, Default)]
pub struct RecentCalls(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    tenants: BTreeMap<Tenant, TenantCalls>,
    next_number: u64,
}

/// The changes that one request has made to the [`RecentCalls`]. They are undone if it is dropped.
#[derive(Debug)]
pub struct ClaimedCalls {
    recent: Arc<RecentCalls>,
    tenant: Tenant,
    /// The changes to undo, each with the number of its call.
    steps: VecDeque<(u64, Step)>,
    duplicates: u64,
}

#[derive(Debug)]
enum Step {
    /// A span of this instrumentation scope was added to the call.
    Described(NonZeroU32),
    Counted(Parts),
}

impl RecentCalls {
    /// The memory in use, in bytes.
    pub fn bytes(&self) -> usize {
        self.0.lock().bytes()
    }
}

impl ClaimedCalls {
    pub fn new(recent: Arc<RecentCalls>, tenant: Tenant) -> Self {
        ClaimedCalls { recent, tenant, steps: VecDeque::new(), duplicates: 0 }
    }

    /// The memory that the list of changes holds, in bytes.
    pub fn bytes(&self) -> usize {
        self.steps.capacity() * size_of::<(u64, Step)>()
    }

    /// Makes the request's changes to the recent calls permanent, once it is in the journal.
    /// Returns the number of its spans that were duplicates: further descriptions of a known call.
    pub fn confirm(mut self) -> u64 {
        self.steps.clear();
        self.duplicates
    }

    /// Assigns spans to new or known calls, and returns what the request has to count of each call.
    pub(in crate::walker) fn claim(
        &mut self,
        mut spans: Vec<ModelSpan>,
        arrival: NanoTimestamp,
    ) -> Vec<Addition> {
        // The innermost span ends first. It is nearest to the provider, so its values count.
        spans.sort_by_key(|span| span.call.end_ns);
        let state = &mut *self.recent.0.lock();
        state.expire(arrival);
        let first_new = state.next_number;
        let calls = state.tenants.entry(self.tenant.clone()).or_default();
        let mut numbers = BTreeSet::new();
        for span in &spans {
            let number = if let Some(number) = calls.find(span) {
                self.duplicates += 1;
                calls.join(number, span, number < first_new);
                number
            } else {
                calls.add(state.next_number, span, arrival);
                state.next_number += 1;
                state.next_number - 1
            };
            numbers.insert(number);
            self.steps.push_back((number, Step::Described(span.scope)));
        }
        let mut additions = Vec::new();
        for number in numbers {
            let addition = calls.take_uncounted(number);
            self.steps.push_back((number, Step::Counted(addition.parts)));
            additions.push(addition);
        }
        self.steps.drain(..self.steps.len().saturating_sub(MAX_UNDONE));
        state.evict();
        additions
    }
}

impl Drop for ClaimedCalls {
    fn drop(&mut self) {
        if self.steps.is_empty() {
            return;
        }
        let mut state = self.recent.0.lock();
        let Some(calls) = state.tenants.get_mut(&self.tenant) else { return };
        for (number, step) in self.steps.drain(..) {
            match step {
                Step::Described(scope) => calls.leave(number, scope),
                Step::Counted(parts) => calls.give_back(number, parts),
            }
        }
    }
}

impl State {
    fn bytes(&self) -> usize {
        self.tenants.values().map(TenantCalls::bytes).sum()
    }

    fn expire(&mut self, now: NanoTimestamp) {
        self.tenants.retain(|_, calls| {
            while let Some((number, oldest)) = calls.oldest() {
                if oldest.arrival.as_ns().abs_diff(now.as_ns()) < LIFETIME_NS {
                    return true;
                }
                calls.remove(number);
            }
            false
        });
    }

    fn evict(&mut self) {
        // Finding the largest tenant takes a pass over all, so each pass evicts several calls.
        const AT_ONCE: usize = 16;
        while self.bytes() > MAX_BYTES {
            let largest = self.tenants.values_mut().max_by_key(|calls| calls.bytes());
            let largest = largest.expect("some tenant has these bytes");
            for _ in 0..AT_ONCE {
                let Some((number, _)) = largest.oldest() else { break };
                largest.remove(number);
            }
        }
    }
}
