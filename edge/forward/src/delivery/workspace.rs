//! Limits how many rounds are read and prepared at once, and so the memory that this takes.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tributary_access::{FairSlots, Share, Slot};
use tributary_model::Tenant;

/// The largest request, with and without compression, that is prepared in a small slot.
const SMALL_REQUEST_BYTES: usize = 4 << 20;
const SMALL_SLOTS: usize = 4;
/// The number of senders that may keep what they have read ahead, which is 256 KiB each.
const READ_AHEADS: usize = 32;

/// The slots in which all senders prepare their rounds. Tenants get them by fair queueing, and
/// large requests have a slot of their own, so they delay no others.
pub(crate) struct Workspace {
    small: FairSlots,
    large: FairSlots,
    read_aheads: Arc<Semaphore>,
}

#[derive(Clone, Copy)]
pub(super) enum SlotSize {
    Small,
    Large,
}

impl Default for Workspace {
    fn default() -> Self {
        Workspace {
            small: FairSlots::new(SMALL_SLOTS),
            large: FairSlots::new(1),
            read_aheads: Arc::new(Semaphore::new(READ_AHEADS)),
        }
    }
}

impl Workspace {
    pub(super) async fn enter(&self, tenant: &Tenant, size: SlotSize) -> Slot {
        let slots = match size {
            SlotSize::Small => &self.small,
            SlotSize::Large => &self.large,
        };
        slots.acquire(tenant, Share::All).await
    }

    /// The permit to keep a reader of files between two rounds, if one is free.
    pub(super) fn keep_read_ahead(&self) -> Option<OwnedSemaphorePermit> {
        self.read_aheads.clone().try_acquire_owned().ok()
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
