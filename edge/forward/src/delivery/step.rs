//! One message of a round, with what has become of the items up to its end.

use crate::destination::Export;
use crate::destination_metrics::DropReason;
use crate::queue::Bookmark;

/// The memory of a step beside its message, in bytes.
const STEP_BYTES: usize = 256;

const TOO_LARGE: &str = "one of them does not fit into the destination's max_request_size, or the edits make their request too large";

/// One message of a round, with the counts of the items that it covers. They are added to the
/// metrics only when the message has a response, so a round that is prepared again counts no item
/// twice.
pub(super) struct Step {
    /// The message with the items that are kept, or `None` if all are dropped.
    pub(super) message: Option<Export>,
    pub(super) items: Items,
    /// Whether several requests are joined in the message.
    pub(super) is_joined: bool,
    /// The position in the queue after the step's items.
    pub(super) next: Bookmark,
}

/// The numbers of items that are kept, and that are dropped for each reason.
#[derive(Default)]
pub(super) struct Items {
    pub(super) kept: u64,
    pub(super) filtered: u64,
    pub(super) too_large: u64,
    pub(super) malformed: u64,
    pub(super) edit_failed: u64,
    /// The error message for the last item that was dropped as malformed, or because it could not
    /// be edited.
    pub(super) failure: String,
}

impl Step {
    pub(super) fn new(message: Option<Export>, items: Items, next: Bookmark) -> Self {
        Step { message, items, is_joined: false, next }
    }

    /// The memory of the step with its message, in bytes.
    pub(super) fn bytes(&self) -> usize {
        STEP_BYTES + self.message.as_ref().map_or(0, |message| message.body.len())
    }
}

impl Items {
    pub(super) fn add(&mut self, other: Items) {
        self.kept += other.kept;
        self.filtered += other.filtered;
        self.too_large += other.too_large;
        self.malformed += other.malformed;
        self.edit_failed += other.edit_failed;
        if !other.failure.is_empty() {
            self.failure = other.failure;
        }
    }

    pub(super) fn total(&self) -> u64 {
        self.kept + self.dropped().iter().map(|(_, count, _)| count).sum::<u64>()
    }

    /// The numbers of dropped items by reason, each with the text that explains the drop to users.
    pub(super) fn dropped(&self) -> [(DropReason, u64, &str); 4] {
        [
            (DropReason::Filtered, self.filtered, ""),
            (DropReason::TooLarge, self.too_large, TOO_LARGE),
            (DropReason::Malformed, self.malformed, &self.failure),
            (DropReason::EditFailed, self.edit_failed, &self.failure),
        ]
    }
}
