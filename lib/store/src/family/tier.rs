//! Tiers: the resolutions in which a tenant's deltas are retained, depending on their age.
//!
//! ```text
//!    expired   │   hours   │   minutes   │   raw  ──▶ now
//!            hours      minutes         raw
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
use tributary_time::{Millis, Timestamp};

use super::calendar::saturating_floor;
use super::partition::TimePartition;
use super::{Damaged, read_time};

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
    pub raw: Timestamp,
    pub minutes: Timestamp,
    pub hours: Timestamp,
    /// The time before which exemplars have expired, independently of the tiers.
    pub exemplars: Timestamp,
    /// The time before which stored samples have expired. They have only one resolution, and so no
    /// tiers.
    pub samples: Timestamp,
}

pub(crate) type CutoffsByTenant = BTreeMap<Tenant, RetentionCutoffs>;

impl Tier {
    pub(crate) const ALL: [Tier; 3] = [Tier::Raw, Tier::Minutes, Tier::Hours];

    pub(crate) fn from_tag(tag: u8) -> Option<Self> {
        Tier::ALL.into_iter().find(|tier| *tier as u8 == tag)
    }

    /// Width of the tier's windows.
    pub fn width(self, layout: &Layout) -> Millis {
        match self {
            Tier::Raw => layout.window_width(),
            Tier::Minutes => Millis::MINUTE,
            Tier::Hours => Millis::HOUR,
        }
    }

    /// The end of the tier's window that contains the window with this `end`.
    pub(crate) fn window_end(self, end: WindowEnd) -> WindowEnd {
        let wide = |width: Millis| {
            WindowEnd::at(end.timestamp().saturating_add(width - Millis::ONE).floor(width))
        };
        match self {
            Tier::Raw => end,
            Tier::Minutes => wide(Millis::MINUTE),
            Tier::Hours => wide(Millis::HOUR),
        }
    }
}

impl Default for RetentionCutoffs {
    /// Nothing has expired.
    fn default() -> Self {
        let none = Timestamp::MIN;
        RetentionCutoffs { raw: none, minutes: none, hours: none, exemplars: none, samples: none }
    }
}

const CUTOFFS_V1: u8 = 2;

impl RetentionCutoffs {
    /// Returns these cutoffs moved forward to those of `other`, rounded down to whole days. No
    /// cutoff moves back.
    #[must_use]
    pub(crate) fn moved(self, other: RetentionCutoffs) -> Self {
        let day = |time| saturating_floor(time, Millis::DAY);
        let hours = self.hours.max(day(other.hours));
        let minutes = self.minutes.max(day(other.minutes)).max(hours);
        let raw = self.raw.max(day(other.raw)).max(minutes);
        let exemplars = self.exemplars.max(day(other.exemplars));
        let samples = self.samples.max(day(other.samples));
        RetentionCutoffs { raw, minutes, hours, exemplars, samples }
    }

    /// The tier of a window. `None` if it has expired.
    pub fn tier(self, end: WindowEnd) -> Option<Tier> {
        match end.timestamp() {
            end if end > self.raw => Some(Tier::Raw),
            end if end > self.minutes => Some(Tier::Minutes),
            end if end > self.hours => Some(Tier::Hours),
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

    /// Rounds `time` down to the width of the rollups that are retained at that time: a minute or
    /// an hour. A time with raw data is unchanged. A window ends at the result or before it if, and
    /// only if, its [rollup](Self::window) ends at `time` or before.
    pub(crate) fn boundary(self, time: Timestamp) -> Timestamp {
        if time >= self.raw {
            return time;
        }
        let width = if time >= self.minutes { Millis::MINUTE } else { Millis::HOUR };
        saturating_floor(time, width)
    }

    /// The start of the first month that has retained data.
    pub(crate) fn first_month(self) -> Timestamp {
        TimePartition::Month.start(self.hours.saturating_add(Millis::ONE))
    }

    /// The cutoff of a tier.
    pub(crate) fn for_tier(self, tier: Tier) -> Timestamp {
        match tier {
            Tier::Raw => self.raw,
            Tier::Minutes => self.minutes,
            Tier::Hours => self.hours,
        }
    }

    pub(crate) fn value(self) -> Vec<u8> {
        super::seal(CUTOFFS_V1, |w| self.write(w))
    }

    pub(crate) fn decode(value: &[u8]) -> Result<Self, Damaged> {
        super::open(CUTOFFS_V1, value, Self::read)
    }

    pub(crate) fn write(self, w: &mut Writer) {
        for until in [self.raw, self.minutes, self.hours, self.exemplars, self.samples] {
            w.signed(until.as_ms());
        }
    }

    pub(crate) fn read(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(RetentionCutoffs {
            raw: read_time(r)?,
            minutes: read_time(r)?,
            hours: read_time(r)?,
            exemplars: read_time(r)?,
            samples: read_time(r)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::codec::hex;

    use super::*;

    fn day(days: i64) -> Timestamp {
        Timestamp::EPOCH + Millis::from_days(days)
    }

    #[test]
    fn a_window_is_in_the_finest_tier_that_has_not_expired() {
        let cutoffs = RetentionCutoffs {
            raw: day(3),
            minutes: day(2),
            hours: day(1),
            ..RetentionCutoffs::default()
        };
        let tier = |end| cutoffs.tier(WindowEnd::at(end));
        assert_eq!(
            [day(3) + Millis::ONE, day(3), day(2), day(1)].map(tier),
            [Some(Tier::Raw), Some(Tier::Minutes), Some(Tier::Hours), None]
        );
        let window = |end| cutoffs.window(WindowEnd::at(end)).timestamp();
        let width = Millis::from_secs(10);
        assert_eq!(window(day(3) + width), day(3) + width);
        assert_eq!(window(day(2) + width), day(2) + Millis::MINUTE);
        assert_eq!(window(day(2) + Millis::MINUTE), day(2) + Millis::MINUTE);
        assert_eq!(window(day(1) + width), day(1) + Millis::HOUR);
        assert_eq!(window(day(2)), day(2));
    }

    #[test]
    fn cutoffs_move_forward_by_whole_days_and_stay_in_order() {
        let first = RetentionCutoffs::default().moved(RetentionCutoffs {
            raw: day(2) + Millis::from_ms(5),
            ..RetentionCutoffs::default()
        });
        assert_eq!(first, RetentionCutoffs { raw: day(2), ..RetentionCutoffs::default() });
        assert_eq!(first.moved(RetentionCutoffs { raw: day(1), ..first }), first);
        let next = RetentionCutoffs {
            raw: day(0),
            minutes: day(0),
            hours: day(3),
            exemplars: day(1) + Millis::ONE,
            samples: day(2) + Millis::ONE,
        };
        let expected = RetentionCutoffs {
            raw: day(3),
            minutes: day(3),
            hours: day(3),
            exemplars: day(1),
            samples: day(2),
        };
        assert_eq!(first.moved(next), expected);
    }

    #[test]
    fn the_bytes_are_pinned() {
        let cutoffs = RetentionCutoffs {
            raw: day(3),
            minutes: Timestamp::from_ms(-1),
            hours: Timestamp::MIN,
            exemplars: Timestamp::from_ms(1),
            samples: Timestamp::from_ms(2),
        };
        let value = cutoffs.value();
        let hex = hex(&value);
        assert_eq!(hex, PINNED);
        assert_eq!(RetentionCutoffs::decode(&value), Ok(cutoffs));
    }

    const PINNED: &str = "0280d098f70101ffffffffffffffffff010204fe9cad5e";
}
