//! When the local copy of an edge notifies in place of its cores.

/// The latest period in which an edge was cut off. The edge notifies all alerts that fire at some
/// time in it, each until it is resolved. Otherwise an Alertmanager would resolve it by itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Takeover {
    pub from_ms: i64,
    /// When the edge reached its cores again, or `i64::MAX` while it is cut off.
    pub until_ms: i64,
}

impl Takeover {
    pub fn goes_on(self) -> bool {
        self.until_ms == i64::MAX
    }

    /// Whether the edge notifies an alert that fires from `starts_ms` to `ends_ms`.
    pub(crate) fn includes(self, starts_ms: i64, ends_ms: i64) -> bool {
        starts_ms <= self.until_ms && ends_ms >= self.from_ms
    }
}
