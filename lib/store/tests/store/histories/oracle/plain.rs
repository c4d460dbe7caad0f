//! Plain maps of integers, and additions that anybody can follow.

use std::collections::BTreeMap;

use crate::histories::calendar::{DAY_MS, HOUR_MS, MINUTE_MS};

/// Tenant, group, layout, end of the window.
pub(crate) type CellKey = (usize, usize, usize, i64);
/// Tenant, series, time.
pub(crate) type PointKey = (usize, usize, i64);
/// Tenant, group, end of the minute.
pub(crate) type MinuteKey = (usize, usize, i64);
/// Duration, end, and a byte that its ids are made of: the greatest stands.
pub(crate) type Slowest = (u64, i64, u8);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cell {
    pub(crate) count: u64,
    pub(crate) spans: u64,
    pub(crate) sum: u128,
    /// Only those that are not empty.
    pub(crate) buckets: BTreeMap<u16, u64>,
}

/// What a batch says, and what a shard holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Plain {
    pub(crate) cells: BTreeMap<CellKey, Cell>,
    pub(crate) points: BTreeMap<PointKey, u64>,
    /// Cells that were deleted: they count, and are told no more.
    pub(crate) hidden: BTreeMap<CellKey, Cell>,
    pub(crate) exemplars: BTreeMap<MinuteKey, Slowest>,
}

/// What ended then or before is kept no more: as it came, by the minute, by the hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cuts {
    pub(crate) raw: i64,
    pub(crate) minutes: i64,
    pub(crate) hours: i64,
    pub(crate) exemplars: i64,
}

/// The sum of many cells.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Opening {
    pub(crate) count: u128,
    pub(crate) spans: u128,
    pub(crate) sum: u128,
    pub(crate) buckets: BTreeMap<u16, u128>,
}

/// What is told of a group in one layout: the sum up to the start of a range, and the windows after it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Told {
    pub(crate) opening: Opening,
    pub(crate) windows: BTreeMap<i64, Cell>,
    pub(crate) hidden: BTreeMap<i64, Cell>,
}

/// Whose windows or samples in a range are gone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Deletion {
    pub(crate) tenant: usize,
    pub(crate) groups: Vec<usize>,
    pub(crate) series: Vec<usize>,
    pub(crate) from: i64,
    pub(crate) to: i64,
}

impl Plain {
    /// A cell adds up; of two points at one time the first stands.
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

    /// What counts of a batch: not the samples of a time that is gone, or is more than ten minutes ahead of when it came.
    pub(crate) fn timely(&self, came_ms: i64, cuts: impl Fn(usize) -> Cuts) -> Plain {
        let mut timely = self.clone();
        let latest_ms = came_ms.saturating_add(10 * MINUTE_MS);
        let is_timely = |tenant, time| time > cuts(tenant).raw && time <= latest_ms;
        timely.points.retain(|(tenant, _, time), _| is_timely(*tenant, *time));
        timely
    }

    /// By layout; one of which there is nothing to tell is absent.
    pub(crate) fn group(
        &self,
        tenant: usize,
        group: usize,
        (from, to): (i64, i64),
        cuts: &Cuts,
        classic_buckets: &[Vec<u16>],
    ) -> BTreeMap<usize, Told> {
        let from = from.max(cuts.hours);
        let mut told = BTreeMap::<usize, Told>::new();
        let all = (tenant, group, 0, i64::MIN)..=(tenant, group, usize::MAX, i64::MAX);
        let cells = self.cells.range(all.clone()).map(|cell| (cell, false));
        for (((.., layout, end), cell), is_silent) in
            cells.chain(self.hidden.range(all).map(|cell| (cell, true)))
        {
            let end = cuts.window(*end);
            if end > to.max(from) {
                continue;
            }
            let (told, cell) =
                (told.entry(*layout).or_default(), &cell.classic(&classic_buckets[*layout]));
            match (end <= from, is_silent) {
                (true, _) => told.opening.add(cell),
                (false, true) => told.hidden.entry(end).or_default().add(cell),
                (false, false) => told.windows.entry(end).or_default().add(cell),
            }
        }
        told
    }

    /// Windows in the range fall silent. Those that came as they are, and not wider, count from where their hour
    /// begins, or the range.
    pub(crate) fn delete(&mut self, deletion: &Deletion, cuts: &Cuts) {
        let Deletion { tenant, groups, series, from, to } = deletion;
        let is_inside = |time: i64| *from < time && time <= *to;
        for (key, cell) in std::mem::take(&mut self.cells) {
            let (of, group, layout, end) = key;
            if of != *tenant || !groups.contains(&group) || !is_inside(cuts.window(end)) {
                self.cells.insert(key, cell);
                continue;
            }
            let hour = (end - 1).div_euclid(HOUR_MS) * HOUR_MS;
            let end = if end > cuts.raw { hour.max(*from) + 1 } else { end };
            self.hidden.entry((of, group, layout, end)).or_default().add(&cell);
        }
        self.points.retain(|(of, number, time), _| {
            of != tenant || !series.contains(number) || !is_inside(*time)
        });
        self.exemplars.retain(|(of, group, minute), _| {
            of != tenant || !groups.contains(group) || !is_inside(*minute)
        });
    }

    /// Some never had anything up to a time, as it seems from here on.
    pub(crate) fn forget(&mut self, forgets: &Deletion, until: i64) {
        let is_gone = |tenant, group, end| {
            tenant == forgets.tenant && forgets.groups.contains(&group) && end <= until
        };
        self.cells.retain(|(tenant, group, _, end), _| !is_gone(*tenant, *group, *end));
        self.hidden.retain(|(tenant, group, _, end), _| !is_gone(*tenant, *group, *end));
        self.exemplars.retain(|(tenant, group, minute), _| !is_gone(*tenant, *group, *minute));
    }

    /// What is left of it, by the cuts of each tenant.
    pub(crate) fn kept(&self, cuts: impl Fn(usize) -> Cuts) -> Plain {
        let mut kept = Plain::default();
        for ((tenant, group, layout, end), cell) in &self.cells {
            let cuts = cuts(*tenant);
            let end = cuts.window(*end);
            if end > cuts.hours {
                kept.cells.entry((*tenant, *group, *layout, end)).or_default().add(cell);
            }
        }
        let points = self.points.iter().filter(|((tenant, _, time), _)| *time > cuts(*tenant).raw);
        kept.points = points.map(|(key, bits)| (*key, *bits)).collect();
        kept.exemplars = self.exemplars.clone();
        kept.exemplars.retain(|(tenant, _, minute), _| *minute > cuts(*tenant).exemplars);
        kept
    }

    pub(crate) fn exemplars(
        &self,
        tenant: usize,
        group: usize,
        from: i64,
        to: i64,
    ) -> BTreeMap<i64, Slowest> {
        let all = (tenant, group, i64::MIN)..=(tenant, group, i64::MAX);
        let inside = self.exemplars.range(all).filter(|((.., end), _)| from < *end && *end <= to);
        inside.map(|((.., end), slowest)| (*end, *slowest)).collect()
    }

    pub(crate) fn series(
        &self,
        tenant: usize,
        series: usize,
        from: i64,
        to: i64,
    ) -> BTreeMap<i64, u64> {
        let all = (tenant, series, i64::MIN)..=(tenant, series, i64::MAX);
        let inside = self.points.range(all).filter(|((.., time), _)| from < *time && *time <= to);
        inside.map(|((.., time), bits)| (*time, *bits)).collect()
    }
}

impl Cell {
    fn add(&mut self, other: &Cell) {
        self.count += other.count;
        self.spans += other.spans;
        self.sum += other.sum;
        other.buckets.iter().for_each(|(at, units)| *self.buckets.entry(*at).or_default() += units);
    }

    /// The cell with the classic bucket of each fine one.
    fn classic(&self, classic: &[u16]) -> Cell {
        let mut cell = Cell { buckets: BTreeMap::new(), ..*self };
        self.buckets.iter().for_each(|(at, units)| {
            *cell.buckets.entry(classic[usize::from(*at)]).or_default() += units;
        });
        cell
    }
}

impl Cuts {
    pub(crate) const NONE: Cuts =
        Cuts { raw: i64::MIN, minutes: i64::MIN, hours: i64::MIN, exemplars: i64::MIN };

    /// With the later ones of both. What is finer never goes on longer.
    pub(crate) fn moved(self, [raw, minutes, hours, exemplars]: [i64; 4]) -> Self {
        let day = |time: i64| time.div_euclid(DAY_MS) * DAY_MS;
        let hours = day(hours).max(self.hours);
        let minutes = day(minutes).max(self.minutes).max(hours);
        let exemplars = day(exemplars).max(self.exemplars);
        Cuts { raw: day(raw).max(self.raw).max(minutes), minutes, hours, exemplars }
    }

    /// Where the window that ends at `end` is found.
    fn window(self, end: i64) -> i64 {
        let up_to = |width: i64| (end + width - 1).div_euclid(width) * width;
        match end {
            _ if end > self.raw || end <= self.hours => end,
            _ if end > self.minutes => up_to(MINUTE_MS),
            _ => up_to(HOUR_MS),
        }
    }
}

impl Opening {
    fn add(&mut self, cell: &Cell) {
        self.count += u128::from(cell.count);
        self.spans += u128::from(cell.spans);
        self.sum += cell.sum;
        cell.buckets
            .iter()
            .for_each(|(at, units)| *self.buckets.entry(*at).or_default() += u128::from(*units));
    }
}
