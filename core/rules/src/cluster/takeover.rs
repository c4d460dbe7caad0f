//! When the local copy of an edge notifies in place of its cores.

use tributary_time::Timestamp;

/// The latest period in which an edge was cut off from its cores, so that its local copy sends
/// alerts in their place. The edge sends each alert that fires at some time in this period until
/// that alert is resolved, even after the period. Otherwise an Alertmanager would let it expire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Takeover {
    pub from: Timestamp,
    /// When the edge reached its cores again, or [`Timestamp::MAX`] while it is cut off.
    pub until: Timestamp,
}

impl Takeover {
    pub fn goes_on(self) -> bool {
        self.until == Timestamp::MAX
    }

    /// Whether the edge notifies an alert that fires from `starts_at` to `ends_at`.
    pub(crate) fn includes(self, starts_at: Timestamp, ends_at: Timestamp) -> bool {
        starts_at <= self.until && ends_at >= self.from
    }
}
