//! Generates the content of batches: windows and samples around an advancing event time.

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use tributary_model::SampleValue;
use tributary_time::{Millis, Timestamp};

use super::MessageKind;
use crate::histories::calendar::month_start;
use crate::histories::names::Names;
use crate::histories::oracle::plain::{Cell, Deletion, Plain};

const LATEST_MS: i64 = Millis::from_days(40).as_ms();
/// The lengths of a time partition and of a day, at whose multiples rows begin and end.
const SEAMS_MS: [i64; 2] = [Millis::from_hours(8).as_ms(), Millis::DAY.as_ms()];

pub(super) struct Values<'a> {
    names: &'a Names,
    clock_ms: i64,
    /// The layout of each tenant; it changes now and then.
    layouts: Vec<usize>,
    /// The groups of each tenant that currently have traffic.
    active: Vec<Vec<usize>>,
}

impl<'a> Values<'a> {
    pub(super) fn new(names: &'a Names, rng: &mut StdRng) -> Self {
        // Histories start near the turn of a month. Some start at the Unix epoch, so that late data
        // has negative timestamps.
        let turn_ms = match rng.gen_range(0..8) {
            0 => 0,
            1 => month_start(2024, 3),
            _ => month_start(2025, rng.gen_range(1..24)),
        };
        let clock_ms = turn_ms - rng.gen_range(-Millis::HOUR.as_ms()..Millis::DAY.as_ms());
        let tenants = Names::SPOKEN.0;
        let mut values = Values { names, clock_ms, layouts: vec![0; tenants], active: vec![] };
        values.active = (0..tenants).map(|_| some_groups(rng)).collect();
        values
    }

    /// Advances the clock between two batches, and sometimes changes a layout or the active groups.
    pub(super) fn move_on(&mut self, rng: &mut StdRng) {
        self.clock_ms += match rng.gen_range(0..60) {
            0 => rng.gen_range(0..Millis::from_days(20).as_ms()),
            1..4 => rng.gen_range(0..Millis::from_hours(12).as_ms()),
            4..20 => rng.gen_range(0..Millis::from_mins(10).as_ms()),
            20..50 => rng.gen_range(0..Millis::from_secs(30).as_ms()),
            _ => 0,
        };
        let tenant = rng.gen_range(0..self.layouts.len());
        if rng.gen_ratio(1, 25) {
            self.layouts[tenant] = rng.gen_range(0..self.names.layouts.len());
        }
        if rng.gen_ratio(1, 10) {
            self.active[tenant] = some_groups(rng);
        }
    }

    /// Draws a watermark, usually a few seconds behind the clock.
    pub(super) fn watermark(&self, rng: &mut StdRng) -> i64 {
        let behind_ms =
            if rng.gen_ratio(1, 8) { Millis::HOUR.as_ms() } else { Millis::from_secs(10).as_ms() };
        self.clock_ms - rng.gen_range(0..behind_ms)
    }

    /// Draws retention cutoffs. Coarser resolutions usually get earlier cutoffs, but not always.
    pub(super) fn cut(&self, rng: &mut StdRng) -> MessageKind {
        let tenant = rng.gen_range(0..self.layouts.len());
        if rng.gen_ratio(1, 3) {
            // With these cutoffs the previous month soon expires, so that series can expire too.
            return MessageKind::Cut {
                tenant,
                cuts_ms: [self.clock_ms - rng.gen_range(0..Millis::DAY.as_ms()); 5],
            };
        }
        let mut at_ms = self.clock_ms - rng.gen_range(0..LATEST_MS);
        let [raw, minutes, hours, exemplars] = [(); 4].map(|()| {
            let cut_ms = at_ms;
            at_ms -= if rng.r#gen() { 0 } else { rng.gen_range(-Millis::DAY.as_ms()..LATEST_MS) };
            cut_ms
        });
        let samples = self.clock_ms - rng.gen_range(0..2 * LATEST_MS);
        MessageKind::Cut { tenant, cuts_ms: [raw, minutes, hours, exemplars, samples] }
    }

    /// Draws a delete. Most cover recent data, for seconds to days; some have no start or no end.
    pub(super) fn delete(&self, rng: &mut StdRng) -> MessageKind {
        let length_ms = match rng.gen_range(0..10) {
            0..3 => Millis::MINUTE.as_ms(),
            3..6 => Millis::from_hours(2).as_ms(),
            6..8 => Millis::from_days(3).as_ms(),
            _ => LATEST_MS,
        };
        let from = self.time(rng) - rng.gen_range(0..=length_ms);
        let to = from + rng.gen_range(0..=2 * length_ms);
        let deletes = Deletion {
            tenant: rng.gen_range(0..self.layouts.len()),
            groups: some_groups(rng),
            series: (0..Names::SPOKEN.2).filter(|_| rng.r#gen()).collect(),
            from: if rng.gen_ratio(1, 6) { i64::MIN } else { from },
            to: if rng.gen_ratio(1, 6) { i64::MAX } else { to },
        };
        MessageKind::DeleteCommand { number: rng.gen_range(0..20), deletes }
    }

    /// Draws an expiry of groups, usually up to the current time.
    pub(super) fn forget(&self, rng: &mut StdRng) -> MessageKind {
        let late_ms = if rng.gen_ratio(1, 4) { LATEST_MS } else { 1 };
        let to = self.clock_ms - rng.gen_range(0..late_ms);
        let forgets = Deletion {
            tenant: rng.gen_range(0..self.layouts.len()),
            groups: if rng.gen_ratio(1, 8) { Vec::new() } else { some_groups(rng) },
            series: Vec::new(),
            from: i64::MIN,
            to,
        };
        MessageKind::ExpireSeries { forgets }
    }

    pub(super) fn plain(&self, rng: &mut StdRng) -> Plain {
        let mut plain = Plain::default();
        if rng.gen_ratio(1, 8) {
            return plain;
        }
        for _ in 0..rng.gen_range(0..5) {
            let many = if rng.gen_ratio(1, 30) { rng.gen_range(20..60) } else { 1 };
            self.windows(rng, many, &mut plain);
        }
        for _ in 0..rng.gen_range(0..4) {
            self.point(rng, &mut plain);
        }
        if rng.gen_ratio(1, 400) {
            self.every_day_of_a_year(rng, &mut plain);
        }
        plain
    }

    /// A sample of one series and a window of one group on each day.
    fn every_day_of_a_year(&self, rng: &mut StdRng, plain: &mut Plain) {
        let tenant = rng.gen_range(0..self.layouts.len());
        let series = rng.gen_range(0..Names::SPOKEN.2);
        let group = self.active[tenant][0];
        let layout = self.layouts[tenant];
        let last_ms = Timestamp::from_ms(self.clock_ms).floor(Millis::MINUTE).as_ms();
        for time_ms in (0..366).map(|day| last_ms - day * Millis::DAY.as_ms()) {
            plain.points.insert((tenant, series, time_ms), bits(rng));
            plain.cells.insert(
                (tenant, group, layout, time_ms),
                cell(rng, self.names.layouts[layout].buckets()),
            );
        }
    }

    /// A million samples of one series within about a quarter of an hour, in batches that fit into
    /// an entry.
    pub(super) fn dense_series(&self, rng: &mut StdRng) -> Vec<Plain> {
        let tenant = rng.gen_range(0..self.layouts.len());
        let series = rng.gen_range(0..Names::SPOKEN.2);
        let point =
            |back: i64| ((tenant, series, self.clock_ms - back), ((back % 7) as f64).to_bits());
        (0..1_000_000)
            .step_by(25_000)
            .map(|first| Plain {
                points: (first..first + 25_000).map(point).collect(),
                ..Plain::default()
            })
            .collect()
    }

    /// Draws exemplars, some of them late. There are few durations, so that ties occur.
    pub(super) fn exemplars(&self, rng: &mut StdRng) -> Plain {
        let mut plain = Plain::default();
        for _ in 0..rng.gen_range(1..6) {
            let tenant = rng.gen_range(0..self.layouts.len());
            let group = *self.active[tenant].choose(rng).expect("some");
            let end_ms = self.time(rng);
            let minute_ms =
                (Timestamp::from_ms(end_ms).floor(Millis::MINUTE) + Millis::MINUTE).as_ms();
            let slowest = (rng.gen_range(1..5), end_ms, rng.gen_range(1..9));
            plain.exemplars.insert((tenant, group, minute_ms), slowest);
        }
        plain
    }

    /// Draws content that is not empty.
    pub(super) fn some_plain(&self, rng: &mut StdRng) -> Plain {
        let mut plain = self.plain(rng);
        self.windows(rng, 1, &mut plain);
        plain
    }

    fn windows(&self, rng: &mut StdRng, many: i64, plain: &mut Plain) {
        let tenant = rng.gen_range(0..self.layouts.len());
        let group = *self.active[tenant].choose(rng).expect("some");
        let is_old_layout = rng.gen_ratio(1, 15);
        let layout = if is_old_layout {
            rng.gen_range(0..self.names.layouts.len())
        } else {
            self.layouts[tenant]
        };
        let width_ms = self.names.layouts[layout].window_width().as_ms();
        let first_ms = self.time(rng).div_euclid(width_ms) * width_ms;
        // The total of these counts overflows 64 bits. The total of one hour must not, since a
        // rollup can merge it into one window.
        let (more, step_ms) = if many > 1 && rng.gen_ratio(1, 3) {
            (1 << 59, Millis::HOUR.as_ms())
        } else {
            (0, width_ms)
        };
        for number in 0..many {
            let end_ms = first_ms + number * step_ms;
            let mut cell = cell(rng, self.names.layouts[layout].buckets());
            cell.count += more;
            if let Some(mut first) = cell.buckets.first_entry() {
                *first.get_mut() += more;
            }
            plain.cells.insert((tenant, group, layout, end_ms), cell);
        }
    }

    fn point(&self, rng: &mut StdRng, plain: &mut Plain) {
        let tenant = rng.gen_range(0..self.layouts.len());
        let series = rng.gen_range(0..Names::SPOKEN.2);
        let time_ms = self.time(rng);
        // Half of the timestamps are whole minutes, so that some collide.
        let time_ms = if rng.r#gen() {
            time_ms - time_ms.rem_euclid(Millis::MINUTE.as_ms())
        } else {
            time_ms
        };
        plain.points.insert((tenant, series, time_ms), bits(rng));
    }

    /// Draws an event time, which is current or late.
    fn time(&self, rng: &mut StdRng) -> i64 {
        let late_ms = match rng.gen_range(0..20) {
            0..11 => rng.gen_range(0..Millis::from_secs(10).as_ms()),
            11..14 => rng.gen_range(0..Millis::HOUR.as_ms()),
            14..17 => rng.gen_range(0..Millis::from_days(2).as_ms()),
            _ => rng.gen_range(0..=LATEST_MS),
        };
        let time_ms = self.clock_ms - late_ms;
        if rng.gen_ratio(3, 4) {
            return time_ms;
        }
        let seam_ms = SEAMS_MS.choose(rng).expect("some");
        let around_ms = [-1, 0, 0, 1].choose(rng).expect("some") * Millis::from_secs(10).as_ms();
        time_ms - time_ms.rem_euclid(*seam_ms) + around_ms
    }
}

fn some_groups(rng: &mut StdRng) -> Vec<usize> {
    let mut groups: Vec<_> = (0..Names::SPOKEN.1).collect();
    groups.shuffle(rng);
    groups.truncate(rng.gen_range(1..=Names::SPOKEN.1));
    groups
}

/// Draws a cell. Its values are as large as they can be without overflowing the sums of a history.
fn cell(rng: &mut StdRng, buckets: usize) -> Cell {
    let mut cell = Cell::default();
    let most_bits = if rng.gen_ratio(1, 6) { 40 } else { 4 };
    let mut weight = 1024;
    for _ in 0..rng.gen_range(1..6) {
        if rng.gen_ratio(1, 8) {
            weight = rng.gen_range(1024..11_000);
        }
        let most = 1u64 << rng.gen_range(0..most_bits);
        let spans = rng.gen_range(1..=most);
        if rng.gen_ratio(15, 16) {
            *cell.buckets.entry(rng.gen_range(0..buckets as u16)).or_default() += spans * weight;
        }
        cell.count += spans * weight;
        cell.spans += spans;
    }
    // No edge sends a count that disagrees with the buckets, but a shard accepts it, and the digest
    // covers it.
    if rng.gen_ratio(1, 15) {
        cell.count = rng.gen_range(0..1 << 20);
    }
    let sum_bits = if rng.gen_ratio(1, 6) { 100 } else { 30 };
    let most = 1u128 << rng.gen_range(0..sum_bits);
    cell.sum = rng.gen_range(0..=most) * u128::from(weight);
    cell
}

fn bits(rng: &mut StdRng) -> u64 {
    const STALE: u64 = SampleValue::STALE_BITS;
    match rng.gen_range(0..9) {
        // `wire` turns this bit pattern into a native histogram.
        8 => rng.r#gen::<u64>() | 0xfff << 40,
        0 => STALE,
        1 => f64::NAN.to_bits(),
        2 => (-0.0f64).to_bits(),
        3 => rng.r#gen(),
        _ => f64::from(rng.gen_range(-3..100)).to_bits(),
    }
}
