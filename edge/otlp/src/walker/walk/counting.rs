//! Counts a span whose groups are known: finds its weight, its window, and its cell in each group.

use tributary_model::{InvalidWeight, SpanIds, Weight};
use tributary_time::NanoTimestamp;

use super::Walk;
use crate::group_table::{GroupIndex, GroupNumber};
use crate::request_deltas::Observation;
use crate::walker::attributes::{amount, number};
use crate::walker::known::{Contribution, Derived, InstanceKey};
use crate::walker::pending::Measured;
use crate::walker::{Broken, MAX_CELLS, MAX_GROUP_BYTES};

/// The window of the last span. The next span is usually in the same one.
#[derive(Default)]
pub(super) struct CurrentWindow {
    start_ns: u64,
    /// The window's width, or zero before the first span.
    width_ns: u64,
    at: u32,
}

/// What a span has added to its own group. Its derived groups and its instance get the same.
#[derive(Clone, Copy)]
pub(super) struct CountedSpan {
    /// The index of the span's window in the request's deltas.
    window: u32,
    pub(super) duration: Observation,
}

impl Walk<'_> {
    /// Gives a span without a valid sampling threshold the weight from its sampling rate attribute,
    /// if it has one.
    pub(super) fn with_rate(&mut self, measured: Measured) -> Measured {
        let threshold = measured.weight;
        if threshold.is_some_and(|weight| weight.and_then(|own| self.grouping.limited(own)).is_ok())
        {
            return measured;
        }
        let rate = self.grouping.rate.as_ref();
        let Some((_, rate)) = rate.and_then(|rate| rate.find(&self.values)) else {
            return measured;
        };
        self.walked.invalid_numbers += u64::from(threshold.is_some());
        Measured { weight: Some(Weight::from_rate(number(rate).unwrap_or(f64::NAN))), ..measured }
    }

    /// Returns a weight that a span or a resource states, or counts why it is ignored.
    #[inline(always)]
    pub(super) fn accept_weight(
        &mut self,
        stated: Option<Result<Weight, InvalidWeight>>,
    ) -> Option<Weight> {
        let stated = stated?;
        let accepted = stated.and_then(|weight| self.grouping.limited(weight)).ok();
        if accepted.is_none() {
            self.walked.invalid_numbers += 1;
            self.walked.ignored_weights += u64::from(stated.is_ok());
        }
        accepted
    }

    /// Counts a span in a cached group, in those that are derived from it, and in its instance.
    #[inline(always)]
    pub(super) fn count(
        &mut self,
        known: u32,
        resource: u32,
        measured: Measured,
        ids: impl Fn() -> Option<SpanIds>,
    ) -> Result<(), Broken> {
        let group = self.cache.known.get(known);
        if group.is_left_out {
            self.walked.left_out += 1;
            return Ok(());
        }
        let derived = group.derived();
        let instance = group.instance;
        let counted = self.count_duration(known, measured, group.weight, &ids)?;
        for at in derived {
            self.count_derived(self.cache.known.derived[at], counted, &measured, &ids)?;
        }
        instance.map_or(Ok(()), |key| self.count_instance(resource, key, counted))
    }

    #[inline(always)]
    pub(super) fn count_instance(
        &mut self,
        resource: u32,
        key: InstanceKey,
        CountedSpan { window, duration }: CountedSpan,
    ) -> Result<(), Broken> {
        let known = match self.instances[key.index()] {
            Some((last, known)) if last == resource => known,
            _ => self.known_instance(resource, key),
        };
        self.observe(known, window, duration).map(drop)
    }

    /// Counts a span and its duration in its group of the span metrics, but not in derived groups.
    /// `usual_weight` applies unless the span states a valid sampling weight.
    #[inline(always)]
    pub(super) fn count_duration(
        &mut self,
        known: u32,
        Measured { start_ns, end_ns, weight, .. }: Measured,
        usual_weight: Weight,
        ids: impl FnOnce() -> Option<SpanIds>,
    ) -> Result<CountedSpan, Broken> {
        // An end before the start means that the clock was set back. The span is counted with a
        // duration of zero.
        let duration_ns = end_ns.saturating_sub(start_ns);
        self.walked.clamped += u64::from(end_ns < start_ns);
        self.walked.shortened += u64::from(self.cache.known.get(known).shortened);
        let weight = self.accept_weight(weight).unwrap_or(usual_weight);
        let duration =
            Observation { weight, ..Observation::from_duration(&self.config.layout, duration_ns) };
        let window = self.window(end_ns);
        let cell = self.observe(known, window, duration)?;
        self.slowest.see(cell, duration_ns, end_ns, ids);
        Ok(CountedSpan { window, duration })
    }

    #[inline(always)]
    pub(super) fn count_derived(
        &mut self,
        Derived { known, contribution }: Derived,
        CountedSpan { window, duration }: CountedSpan,
        measured: &Measured,
        ids: impl FnOnce() -> Option<SpanIds>,
    ) -> Result<(), Broken> {
        let with_value = |value| Observation { bucket: None, value, ..duration };
        let (observation, call) = match contribution {
            Contribution::Duration => (duration, None),
            Contribution::Attribute(key) => {
                let value = self.values[key].as_ref().and_then(amount);
                // An invalid value adds zero. So its group has a cell, which counts towards the
                // limits of the request.
                self.walked.invalid_numbers += u64::from(value.is_none());
                (with_value(value.unwrap_or_default().0), None)
            }
            Contribution::OutboundCall => (duration, ids()),
            Contribution::InboundCall => {
                (with_value(0), ids().map(|ids| SpanIds { span: measured.parent, ..ids }))
            }
        };
        let cell = self.observe(known, window, observation)?;
        self.slowest.see_call(cell, measured.end_ns, call);
        Ok(())
    }

    /// Adds to a group's cell, and returns the cell's index.
    #[inline(always)]
    pub(super) fn observe(
        &mut self,
        known: u32,
        window: u32,
        span: Observation,
    ) -> Result<u32, Broken> {
        let group = self.cache.known.get(known);
        let partial = &mut self.walked.partial;
        if group.request == self.cache.request
            && partial.cells[group.cell as usize].window == window
            && partial.observe(group.cell, span)
        {
            return Ok(group.cell);
        }
        self.other_cell(known, window, span)
    }

    /// Adds a span to a group whose latest cell cannot take it, because that cell is of another
    /// request, window or weight. Finds or creates the right cell, and returns its index.
    fn other_cell(&mut self, known: u32, window: u32, span: Observation) -> Result<u32, Broken> {
        let partial = &mut self.walked.partial;
        let group = self.cache.known.get_mut(known);
        if group.request == self.cache.request {
            let last = &partial.cells[group.cell as usize];
            self.cells.insert((known, last.window, last.weight), group.cell);
            if let Some(&cell) = self.cells.get(&(known, window, span.weight))
                && partial.observe(cell, span)
            {
                group.cell = cell;
                return Ok(cell);
            }
        }
        if partial.cells.len() == MAX_CELLS {
            return Err(Broken::TooMany);
        }
        // Each group contains the texts of its resource, so a small request can have large groups.
        self.group_bytes += group.encoded_len as usize;
        if self.group_bytes > MAX_GROUP_BYTES {
            return Err(Broken::TooManyBytes);
        }
        group.request = self.cache.request;
        // The group's index and number are filled in when the walk finishes.
        group.cell = partial.add_cell(GroupIndex(u32::MAX), GroupNumber(u32::MAX), window, span);
        self.group_of_cell.push(known);
        self.slowest.add_cell();
        Ok(group.cell)
    }

    #[inline(always)]
    pub(super) fn window(&mut self, end_ns: u64) -> u32 {
        let CurrentWindow { start_ns, width_ns, at } = self.window;
        if end_ns.wrapping_sub(start_ns) < width_ns {
            return at;
        }
        self.other_window(end_ns)
    }

    fn other_window(&mut self, end_ns: u64) -> u32 {
        let layout = &self.config.layout;
        let end = layout.window(NanoTimestamp::from_ns(end_ns));
        let partial = &mut self.walked.partial;
        let at = *self.windows.entry(end).or_insert_with(|| partial.add_window(end));
        let width_ns = layout.window_width().as_ms() as u64 * 1_000_000;
        self.window = CurrentWindow { start_ns: end_ns - end_ns % width_ns, width_ns, at };
        at
    }
}
