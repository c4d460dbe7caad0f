//! The oracle's data: plain maps of integers, with the simplest possible arithmetic.

use std::collections::BTreeMap;

use tributary_time::Millis;

/// Tenant, group, layout, end of the window.
pub(crate) type CellKey = (usize, usize, usize, i64);
/// Tenant, series, time.
pub(crate) type PointKey = (usize, usize, i64);
/// Tenant, group, end of the minute.
pub(crate) type MinuteKey = (usize, usize, i64);
/// An exemplar's duration, its end, and the byte that fills its ids. The greatest tuple is kept.
pub(crate) type Slowest = (u64, i64, u8);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cell {
    pub(crate) count: u64,
    pub(crate) spans: u64,
    pub(crate) sum: u128,
    /// The buckets that are not empty.
    pub(crate) buckets: BTreeMap<u16, u64>,
}

/// The content of a batch or of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Plain {
    pub(crate) cells: BTreeMap<CellKey, Cell>,
    pub(crate) points: BTreeMap<PointKey, u64>,
    /// The deleted cells. They still contribute to counters, but are not returned as windows.
    pub(crate) hidden: BTreeMap<CellKey, Cell>,
    pub(crate) exemplars: BTreeMap<MinuteKey, Slowest>,
}

/// A tenant's retention cutoffs. Data that ended at or before a cutoff is no longer kept in that
/// resolution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cutoffs {
    pub(crate) raw: i64,
    pub(crate) minutes: i64,
    pub(crate) hours: i64,
    pub(crate) exemplars: i64,
    pub(crate) samples: i64,
}

/// The sum of many cells.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Opening {
    pub(crate) count: u128,
    pub(crate) spans: u128,
    pub(crate) sum: u128,
    pub(crate) buckets: BTreeMap<u16, u128>,
}

/// The result of reading a group in one layout: the sum up to the start of a range, and the windows
/// after it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupResult {
    pub(crate) opening: Opening,
    pub(crate) windows: BTreeMap<i64, Cell>,
    pub(crate) hidden: BTreeMap<i64, Cell>,
}

/// The groups and series whose data in a time range is deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Deletion {
    pub(crate) tenant: usize,
    pub(crate) groups: Vec<usize>,
    pub(crate) series: Vec<usize>,
    pub(crate) from: i64,
    pub(crate) to: i64,
}

impl Plain {
    /// Merges other content into this. Cells are added; of two samples with one timestamp, the
    /// first is kept.
    pub(crate) fn add(&mut self, other: &Plain) {
        for (key, theirs) in &other.cells {
            self.cells.entry(*key).or_default().add(theirs);
        }
        for (key, bits) in &other.points {
            self.points.entry(*key).or_insert(*bits);
        }
        for (key, theirs) in &other.exemplars {
            let standing = self.exemplars.entry(*key).or_default();
            *standing = (*standing).max(*theirs);
        }
    }

    /// Returns the batch without the samples that have expired, or that are more than ten minutes
    /// ahead of its arrival.
    pub(crate) fn timely(&self, came_ms: i64, cutoffs: impl Fn(usize) -> Cutoffs) -> Plain {
        let mut timely = self.clone();
        let latest_ms = came_ms.saturating_add(Millis::from_mins(10).as_ms());
        let is_timely = |tenant, time| time > cutoffs(tenant).samples && time <= latest_ms;
        timely.points.retain(|(tenant, _, time), _| is_timely(*tenant, *time));
        timely
    }

    /// Reads a group, by layout. Layouts without data are omitted.
    pub(crate) fn group(
        &self,
        tenant: usize,
        group: usize,
        from: i64,
        to: i64,
        cutoffs: &Cutoffs,
        classic_buckets: &[Vec<u16>],
    ) -> BTreeMap<usize, GroupResult> {
        let from = from.max(cutoffs.hours);
        let mut result = BTreeMap::<usize, GroupResult>::new();
        let keys = (tenant, group, 0, i64::MIN)..=(tenant, group, usize::MAX, i64::MAX);
        let cells = self.cells.range(keys.clone()).map(|cell| (cell, false));
        for (((.., layout, end), cell), is_hidden) in
            cells.chain(self.hidden.range(keys).map(|cell| (cell, true)))
        {
            let end = cutoffs.window(*end);
            if end > to.max(from) {
                continue;
            }
            let result = result.entry(*layout).or_default();
            let cell = &cell.classic(&classic_buckets[*layout]);
            match (end <= from, is_hidden) {
                (true, _) => result.opening.add(cell),
                (false, true) => result.hidden.entry(end).or_default().add(cell),
                (false, false) => result.windows.entry(end).or_default().add(cell),
            }
        }
        result
    }

    /// Hides the windows in a range, and removes its samples and exemplars. A hidden window in full
    /// resolution moves to the start of its hour or of the range, whichever is later.
    pub(crate) fn delete(&mut self, deletion: &Deletion, cutoffs: &Cutoffs) {
        let Deletion { tenant, groups, series, from, to } = deletion;
        let is_inside = |time: i64| *from < time && time <= *to;
        for (key, cell) in std::mem::take(&mut self.cells) {
            let (key_tenant, group, layout, end) = key;
            if key_tenant != *tenant || !groups.contains(&group) || !is_inside(cutoffs.window(end))
            {
                self.cells.insert(key, cell);
                continue;
            }
            let hour = (end - 1).div_euclid(Millis::HOUR.as_ms()) * Millis::HOUR.as_ms();
            let end = if end > cutoffs.raw { hour.max(*from) + 1 } else { end };
            self.hidden.entry((key_tenant, group, layout, end)).or_default().add(&cell);
        }
        self.points.retain(|(key_tenant, number, time), _| {
            key_tenant != tenant || !series.contains(number) || !is_inside(*time)
        });
        self.exemplars.retain(|(key_tenant, group, minute), _| {
            key_tenant != tenant || !groups.contains(group) || !is_inside(*minute)
        });
    }

    /// Removes all data of some groups up to `until`, as if it had never existed.
    pub(crate) fn forget(&mut self, forgets: &Deletion, until: i64) {
        let is_gone = |tenant, group, end| {
            tenant == forgets.tenant && forgets.groups.contains(&group) && end <= until
        };
        self.cells.retain(|(tenant, group, _, end), _| !is_gone(*tenant, *group, *end));
        self.hidden.retain(|(tenant, group, _, end), _| !is_gone(*tenant, *group, *end));
        self.exemplars.retain(|(tenant, group, minute), _| !is_gone(*tenant, *group, *minute));
    }

    /// Returns the content that each tenant's retention cutoffs leave.
    pub(crate) fn kept(&self, cutoffs: impl Fn(usize) -> Cutoffs) -> Plain {
        let mut kept = Plain::default();
        for ((tenant, group, layout, end), cell) in &self.cells {
            let cutoffs = cutoffs(*tenant);
            let end = cutoffs.window(*end);
            if end > cutoffs.hours {
                kept.cells.entry((*tenant, *group, *layout, end)).or_default().add(cell);
            }
        }
        let points =
            self.points.iter().filter(|((tenant, _, time), _)| *time > cutoffs(*tenant).samples);
        kept.points = points.map(|(key, bits)| (*key, *bits)).collect();
        kept.exemplars = self.exemplars.clone();
        kept.exemplars.retain(|(tenant, _, minute), _| *minute > cutoffs(*tenant).exemplars);
        kept
    }

    pub(crate) fn exemplars(
        &self,
        tenant: usize,
        group: usize,
        from: i64,
        to: i64,
    ) -> BTreeMap<i64, Slowest> {
        let keys = (tenant, group, i64::MIN)..=(tenant, group, i64::MAX);
        let inside = self.exemplars.range(keys).filter(|((.., end), _)| from < *end && *end <= to);
        inside.map(|((.., end), slowest)| (*end, *slowest)).collect()
    }

    pub(crate) fn series(
        &self,
        tenant: usize,
        series: usize,
        from: i64,
        to: i64,
    ) -> BTreeMap<i64, u64> {
        let keys = (tenant, series, i64::MIN)..=(tenant, series, i64::MAX);
        let inside = self.points.range(keys).filter(|((.., time), _)| from < *time && *time <= to);
        inside.map(|((.., time), bits)| (*time, *bits)).collect()
    }
}

impl Cell {
    fn add(&mut self, other: &Cell) {
        self.count += other.count;
        self.spans += other.spans;
        self.sum += other.sum;
        for (at, units) in &other.buckets {
            *self.buckets.entry(*at).or_default() += units;
        }
    }

    /// Converts the cell's fine buckets into classic buckets.
    fn classic(&self, classic: &[u16]) -> Cell {
        let mut cell = Cell { buckets: BTreeMap::new(), ..*self };
        for (at, units) in &self.buckets {
            *cell.buckets.entry(classic[usize::from(*at)]).or_default() += units;
        }
        cell
    }
}

impl Cutoffs {
    pub(crate) const NONE: Cutoffs = Cutoffs {
        raw: i64::MIN,
        minutes: i64::MIN,
        hours: i64::MIN,
        exemplars: i64::MIN,
        samples: i64::MIN,
    };

    /// Returns the later of the old and the new cutoffs. A finer resolution is never kept longer
    /// than a coarser one.
    pub(crate) fn moved(self, [raw, minutes, hours, exemplars, samples]: [i64; 5]) -> Self {
        let day = |time: i64| time.div_euclid(Millis::DAY.as_ms()) * Millis::DAY.as_ms();
        let hours = day(hours).max(self.hours);
        let minutes = day(minutes).max(self.minutes).max(hours);
        let exemplars = day(exemplars).max(self.exemplars);
        let samples = day(samples).max(self.samples);
        Cutoffs { raw: day(raw).max(self.raw).max(minutes), minutes, hours, exemplars, samples }
    }

    /// Returns the end of the window or rollup that contains the window ending at `end`.
    fn window(self, end: i64) -> i64 {
        let up_to = |width: i64| (end + width - 1).div_euclid(width) * width;
        match end {
            _ if end > self.raw || end <= self.hours => end,
            _ if end > self.minutes => up_to(Millis::MINUTE.as_ms()),
            _ => up_to(Millis::HOUR.as_ms()),
        }
    }
}

impl Opening {
    fn add(&mut self, cell: &Cell) {
        self.count += u128::from(cell.count);
        self.spans += u128::from(cell.spans);
        self.sum += cell.sum;
        for (at, units) in &cell.buckets {
            *self.buckets.entry(*at).or_default() += u128::from(*units);
        }
    }
}
