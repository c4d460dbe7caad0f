//! Tiers: the resolutions in which a tenant's deltas are retained, depending on their age.
//!
//! ```text
//!    expired   │   hours   │   minutes   │   raw  ──▶ now
//!           hours_ms   minutes_ms      raw_ms
//! ```
//!
//! The times below the line are the tenant's cutoffs. A window that ended at a tier's cutoff or
//! before is not in the tier.
//!
//! A delta is in only one tier, which depends on its window and the tenant's cutoffs alone. Query
//! results therefore do not depend on when compaction moves runs: until then, readers widen the
//! windows themselves.

use std::collections::BTreeMap;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Layout, Tenant, WindowEnd};

use super::Damaged;
use super::partition::{DAY_MS, TimePartition};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Tier {
    /// Windows as edges sent them.
    Raw = 0,
    Minutes = 1,
    Hours = 2,
}

/// The times before which a tenant's data has expired, one for each tier. All are at midnight UTC,
/// and finer tiers expire first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionCutoffs {
    pub raw_ms: i64,
    pub minutes_ms: i64,
    pub hours_ms: i64,
    /// The time before which exemplars have expired, independently of the tiers.
    pub exemplars_ms: i64,
    /// The time before which stored samples have expired. They have only one resolution, and so no
    /// tiers.
    pub samples_ms: i64,
}

pub(crate) type CutoffsByTenant = BTreeMap<Tenant, RetentionCutoffs>;

impl Tier {
    pub(crate) const ALL: [Tier; 3] = [Tier::Raw, Tier::Minutes, Tier::Hours];

    pub(crate) fn from_tag(tag: u8) -> Option<Self> {
        Tier::ALL.into_iter().find(|tier| *tier as u8 == tag)
    }

    /// Width of the tier's windows.
    pub fn width_ms(self, layout: &Layout) -> i64 {
        match self {
            Tier::Raw => i64::from(layout.window_ms()),
            Tier::Minutes => 60_000,
            Tier::Hours => 3_600_000,
        }
    }

    /// The end of the tier's window that contains the window with this `end`.
    pub(crate) fn window_end(self, end: WindowEnd) -> WindowEnd {
        let wide =
            |width: i64| WindowEnd(end.0.saturating_add(width - 1).div_euclid(width) * width);
        match self {
            Tier::Raw => end,
            Tier::Minutes => wide(60_000),
            Tier::Hours => wide(3_600_000),
        }
    }
}

impl Default for RetentionCutoffs {
    /// Nothing has expired.
    fn default() -> Self {
        let none = i64::MIN;
        RetentionCutoffs {
            raw_ms: none,
            minutes_ms: none,
            hours_ms: none,
            exemplars_ms: none,
            samples_ms: none,
        }
    }
}

const CUTOFFS_V1: u8 = 2;

impl RetentionCutoffs {
    /// Returns these cutoffs moved forward to those of `other`, rounded down to whole days. No
    /// cutoff moves back.
    #[must_use]
    pub(crate) fn moved(self, other: RetentionCutoffs) -> Self {
        let day = |time: i64| time.saturating_sub(time.rem_euclid(DAY_MS));
        let hours_ms = self.hours_ms.max(day(other.hours_ms));
        let minutes_ms = self.minutes_ms.max(day(other.minutes_ms)).max(hours_ms);
        let raw_ms = self.raw_ms.max(day(other.raw_ms)).max(minutes_ms);
        let exemplars_ms = self.exemplars_ms.max(day(other.exemplars_ms));
        let samples_ms = self.samples_ms.max(day(other.samples_ms));
        RetentionCutoffs { raw_ms, minutes_ms, hours_ms, exemplars_ms, samples_ms }
    }

    /// The tier of a window. `None` if it has expired.
    pub fn tier(self, end: WindowEnd) -> Option<Tier> {
        match end.0 {
            end if end > self.raw_ms => Some(Tier::Raw),
            end if end > self.minutes_ms => Some(Tier::Minutes),
            end if end > self.hours_ms => Some(Tier::Hours),
            _ => None,
        }
    }

    /// The tier in which a window is stored. Expired windows stay in the last tier until their
    /// whole month has expired, as the counters of later windows include them.
    pub(crate) fn storage_tier(self, end: WindowEnd) -> Tier {
        self.tier(end).unwrap_or(Tier::Hours)
    }

    /// Returns the end of the stored window or rollup that contains the window with this `end`.
    pub fn window(self, end: WindowEnd) -> WindowEnd {
        self.storage_tier(end).window_end(end)
    }

    /// Moves a time back to a boundary of the rollups that are retained there. A window ends at the
    /// result or before it if, and only if, its [rollup](Self::window) ends at `time_ms` or before.
    pub(crate) fn boundary(self, time_ms: i64) -> i64 {
        if time_ms >= self.raw_ms {
            return time_ms;
        }
        let width_ms = if time_ms >= self.minutes_ms { 60_000 } else { 3_600_000 };
        time_ms.saturating_sub(time_ms.rem_euclid(width_ms))
    }

    /// The start of the first month that has retained data.
    pub(crate) fn month_ms(self) -> i64 {
        TimePartition::Month.start(self.hours_ms.saturating_add(1))
    }

    /// The cutoff of a tier.
    pub(crate) fn gone_ms(self, tier: Tier) -> i64 {
        match tier {
            Tier::Raw => self.raw_ms,
            Tier::Minutes => self.minutes_ms,
            Tier::Hours => self.hours_ms,
        }
    }

    pub(crate) fn value(self) -> Vec<u8> {
        super::seal(CUTOFFS_V1, |w| self.write(w))
    }

    pub(crate) fn decode(value: &[u8]) -> Result<Self, Damaged> {
        super::open(CUTOFFS_V1, value, Self::read)
    }

    pub(crate) fn write(self, w: &mut Writer) {
        for until_ms in
            [self.raw_ms, self.minutes_ms, self.hours_ms, self.exemplars_ms, self.samples_ms]
        {
            w.signed(until_ms);
        }
    }

    pub(crate) fn read(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(RetentionCutoffs {
            raw_ms: r.signed()?,
            minutes_ms: r.signed()?,
            hours_ms: r.signed()?,
            exemplars_ms: r.signed()?,
            samples_ms: r.signed()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::codec::hex;

    use super::*;

    const D: i64 = DAY_MS;

    #[test]
    fn a_window_is_in_the_finest_tier_that_has_not_expired() {
        let cutoffs = RetentionCutoffs {
            raw_ms: 3 * D,
            minutes_ms: 2 * D,
            hours_ms: D,
            ..RetentionCutoffs::default()
        };
        let tier = |end| cutoffs.tier(WindowEnd(end));
        assert_eq!(
            [3 * D + 1, 3 * D, 2 * D, D].map(tier),
            [Some(Tier::Raw), Some(Tier::Minutes), Some(Tier::Hours), None]
        );
        let window = |end| cutoffs.window(WindowEnd(end)).0;
        assert_eq!(window(3 * D + 10_000), 3 * D + 10_000);
        assert_eq!(window(2 * D + 10_000), 2 * D + 60_000);
        assert_eq!(window(2 * D + 60_000), 2 * D + 60_000);
        assert_eq!(window(D + 10_000), D + 3_600_000);
        assert_eq!(window(2 * D), 2 * D);
    }

    #[test]
    fn cutoffs_move_forward_by_whole_days_and_stay_in_order() {
        let first = RetentionCutoffs::default()
            .moved(RetentionCutoffs { raw_ms: 2 * D + 5, ..RetentionCutoffs::default() });
        assert_eq!(first, RetentionCutoffs { raw_ms: 2 * D, ..RetentionCutoffs::default() });
        assert_eq!(first.moved(RetentionCutoffs { raw_ms: D, ..first }), first);
        let next = RetentionCutoffs {
            raw_ms: 0,
            minutes_ms: 0,
            hours_ms: 3 * D,
            exemplars_ms: D + 1,
            samples_ms: 2 * D + 1,
        };
        let expected = RetentionCutoffs {
            raw_ms: 3 * D,
            minutes_ms: 3 * D,
            hours_ms: 3 * D,
            exemplars_ms: D,
            samples_ms: 2 * D,
        };
        assert_eq!(first.moved(next), expected);
    }

    #[test]
    fn the_bytes_are_pinned() {
        let cutoffs = RetentionCutoffs {
            raw_ms: 3 * D,
            minutes_ms: -1,
            hours_ms: i64::MIN,
            exemplars_ms: 1,
            samples_ms: 2,
        };
        let value = cutoffs.value();
        let hex = hex(&value);
        assert_eq!(hex, PINNED);
        assert_eq!(RetentionCutoffs::decode(&value), Ok(cutoffs));
    }

    const PINNED: &str = "0280d098f70101ffffffffffffffffff010204fe9cad5e";
}
