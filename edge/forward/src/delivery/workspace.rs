//! Limits how many rounds are read and prepared at once, and so the memory that this takes.

use tributary_model::Tenant;
use tributary_runtime::{Budget, NamedBudget, Permit, Share};

/// The largest request, with and without compression, that is prepared in a small slot.
const SMALL_REQUEST_BYTES: usize = 4 << 20;
const SMALL_SLOTS: usize = 4;
/// The maximum number of senders that may keep their queue reader's read-ahead buffer between two
/// rounds. Each buffer takes 256 KiB.
const READ_AHEADS: usize = 32;

/// Limits how many rounds all senders read and edit at the same time, and so the memory that this
/// takes. Each round needs a slot. Tenants get slots by fair queueing, and large requests have a
/// slot of their own, so they delay no others.
pub(crate) struct Workspace {
    small: Budget<Tenant>,
    large: Budget<Tenant>,
    read_aheads: Budget,
}

#[derive(Clone, Copy)]
pub(super) enum SlotSize {
    Small,
    Large,
}

impl Default for Workspace {
    fn default() -> Self {
        Workspace {
            small: Budget::new(SMALL_SLOTS),
            large: Budget::new(1),
            read_aheads: Budget::new(READ_AHEADS),
        }
    }
}

impl Workspace {
    pub(crate) fn budgets(&self) -> [NamedBudget; 2] {
        [self.small.named("forward_small_rounds"), self.large.named("forward_large_rounds")]
    }

    pub(super) async fn enter(&self, tenant: &Tenant, size: SlotSize) -> Permit<Tenant> {
        let slots = match size {
            SlotSize::Small => &self.small,
            SlotSize::Large => &self.large,
        };
        slots.acquire_for(tenant, Share::All, 1).await
    }

    /// Returns a permit to keep a reader's read-ahead buffer between two rounds, or `None` if no
    /// permit is free.
    pub(super) fn keep_read_ahead(&self) -> Option<Permit> {
        self.read_aheads.try_acquire(1)
    }
}

impl SlotSize {
    pub(super) fn max_request_bytes(self) -> usize {
        match self {
            SlotSize::Small => SMALL_REQUEST_BYTES,
            SlotSize::Large => usize::MAX,
        }
    }
}
