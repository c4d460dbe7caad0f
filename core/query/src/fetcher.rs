//! Reads the data of a query's selectors.
//!
//! The source is first asked for the result of each selector from stored samples alone. The rest is
//! about the selectors for which it has none.
//!
//! Where the source computes a selector's function for its deltas, only the stored samples are
//! selected. Mostly a selector matches just one of the two. If it matches both, the source returns
//! partial sums or a result for each series, and the evaluation adds them to its own before it
//! aggregates.

use std::collections::HashSet;
use std::sync::Arc;

use futures::future::try_join_all;
use tributary_model::Tenant;

use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::{Computed, Meter, Samples, Selected, prepare};
use crate::options::Options;
use crate::plan::{RangeFunction, Selector};
use crate::source::{
    AggregateRequest, AggregatedSeries, MAX_HOLD_MS, Series, SeriesSource, TimeMs,
};
use crate::steps::Steps;

pub(crate) struct Fetcher<'a> {
    pub(crate) options: &'a Options,
    pub(crate) source: &'a dyn SeriesSource,
    pub(crate) tenant: &'a Tenant,
    pub(crate) meter: &'a Meter,
    pub(crate) steps: Steps,
    pub(crate) lookback: TimeMs,
    /// Whether evaluation times are moved back to complete data.
    pub(crate) only_complete: bool,
}

impl Fetcher<'_> {
    /// Returns the data of each selector.
    pub(crate) async fn fetch(
        &self,
        selectors: &[Selector],
    ) -> Result<(Vec<Selected>, Annotations), Error> {
        let mut notes = Annotations::default();
        let mut computed = Vec::with_capacity(selectors.len());
        for some in selectors.chunks(self.options.parallel_selections.max(1)) {
            let reads = some.iter().map(|selector| self.computed_from_samples(selector));
            for (selected, found_notes) in try_join_all(reads).await? {
                computed.push(selected);
                notes.merge(found_notes);
            }
        }
        let left = selectors.iter().zip(&computed).filter(|(_, computed)| computed.is_none());
        let left = Vec::from_iter(left.map(|(selector, _)| selector));
        let mut others = self.fetch_series(&left, &mut notes).await?.into_iter();
        let data = computed.into_iter().filter_map(|computed| computed.or_else(|| others.next()));
        Ok((data.collect(), notes))
    }

    /// The selector's result, if it matches only stored samples and the source computes it.
    async fn computed_from_samples(
        &self,
        selector: &Selector,
    ) -> Result<(Option<Selected>, Annotations), Error> {
        let mut notes = Annotations::default();
        let steps = selector.steps(self.steps);
        let Some(request) = selector.samples_request(self.tenant, steps, self.lookback) else {
            return Ok((None, notes));
        };
        let Some(found) = self.source.aggregate_samples(&request).await? else {
            return Ok((None, notes));
        };
        let is_partial = found.needs_aggregation;
        let computed = self.computed(selector, found, &mut notes)?;
        if is_partial {
            let deltas = computed.into_frame(self.meter)?;
            return Ok((Some(Selected::Both { stored: Arc::default(), deltas }), notes));
        }
        Ok((Some(Selected::Computed(computed)), notes))
    }

    /// Returns the samples of each selector, and what the source computes from its deltas.
    async fn fetch_series(
        &self,
        selectors: &[&Selector],
        notes: &mut Annotations,
    ) -> Result<Vec<Selected>, Error> {
        let at_once = self.options.parallel_selections.max(1);
        let requests = Vec::from_iter(selectors.iter().map(|selector| self.request(selector)));
        // Selectors that need the same samples share them.
        let mut distinct = Vec::<usize>::new();
        let mut samples_of = Vec::with_capacity(selectors.len());
        for (index, selector) in selectors.iter().enumerate() {
            let known = distinct.iter().position(|other| {
                requests[*other].is_some() == requests[index].is_some()
                    && selectors[*other].needs_same_samples(selector)
            });
            samples_of.push(known.unwrap_or(distinct.len()));
            if known.is_none() {
                distinct.push(index);
            }
        }
        let mut samples = Vec::with_capacity(distinct.len());
        for indexes in distinct.chunks(at_once) {
            let reads =
                indexes.iter().map(|at| self.samples(selectors[*at], requests[*at].is_some()));
            for (found, found_notes) in try_join_all(reads).await? {
                samples.push(found);
                notes.merge(found_notes);
            }
        }
        let mut data = Vec::with_capacity(selectors.len());
        for first in (0..selectors.len()).step_by(at_once) {
            let reads = (first..selectors.len().min(first + at_once)).map(|at| {
                self.with_deltas(selectors[at], requests[at].as_ref(), &samples[samples_of[at]])
            });
            for (selected, found_notes) in try_join_all(reads).await? {
                data.push(selected);
                notes.merge(found_notes);
            }
        }
        Ok(data)
    }

    /// The request for the selector's function and its aggregation, if the source computes it.
    fn request(&self, selector: &Selector) -> Option<AggregateRequest> {
        if self.options.prometheus_semantics {
            return None;
        }
        let steps = selector.steps(self.steps);
        let request =
            selector.aggregate_request(self.tenant, steps, self.lookback, self.only_complete)?;
        self.source.computes(&request).then_some(request)
    }

    async fn samples(
        &self,
        selector: &Selector,
        only_stored: bool,
    ) -> Result<(Arc<[Samples]>, Annotations), Error> {
        let mut notes = Annotations::default();
        if selector.subquery.is_some() {
            return Ok((Arc::default(), notes));
        }
        let hold = if self.only_complete { MAX_HOLD_MS } else { 0 };
        let selection = selector.selection(self.tenant, self.steps, self.lookback, hold);
        let mut set = if only_stored {
            self.source.select_stored(&selection).await?
        } else {
            self.source.select(&selection).await?
        };
        notes.add_source(&mut set.warnings, &mut set.infos);
        self.meter.take_read(set.series.iter().map(Series::size).sum())?;
        let samples = prepare(set.series, !self.only_complete, &mut notes)?;
        Ok((samples.into(), notes))
    }

    /// Adds what the source computes to the selector's samples.
    async fn with_deltas(
        &self,
        selector: &Selector,
        request: Option<&AggregateRequest>,
        samples: &Arc<[Samples]>,
    ) -> Result<(Selected, Annotations), Error> {
        let mut notes = Annotations::default();
        let Some(request) = request else {
            return Ok((Selected::Samples(Arc::clone(samples)), notes));
        };
        if let Some(statistic) = selector.statistic
            && samples.is_empty()
            && let Some(found) = self.source.statistic(request, statistic).await?
        {
            return Ok((Selected::Statistic(self.computed(selector, found, &mut notes)?), notes));
        }
        let found = if samples.is_empty() {
            match selector.top_k {
                Some(top_k) => self.source.aggregate_top_k(request, top_k).await?,
                None => self.source.aggregate(request).await?,
            }
        } else {
            let stored = Vec::from_iter(samples.iter().map(|series| &series.labels));
            self.source.aggregate_beside_stored(request, &stored).await?
        };
        let is_empty = found.labels.is_empty();
        let is_final = samples.is_empty() && !found.needs_aggregation;
        let mut computed = self.computed(selector, found, &mut notes)?;
        let selected = if is_empty {
            Selected::Samples(Arc::clone(samples))
        } else if is_final {
            if !request.function.is_latest() {
                computed.drop_name();
            }
            Selected::Computed(computed)
        } else {
            let deltas = computed.into_frame(self.meter)?;
            let of_deltas = HashSet::<_>::from_iter(&deltas.labels);
            let (hidden, stored): (Vec<_>, Vec<_>) =
                samples.iter().partition(|series| of_deltas.contains(&series.labels));
            hidden.iter().for_each(|series| notes.hidden_series(&series.labels));
            let stored = if hidden.is_empty() {
                Arc::clone(samples)
            } else {
                stored.into_iter().cloned().collect()
            };
            Selected::Both { stored, deltas }
        };
        Ok((selected, notes))
    }

    fn computed(
        &self,
        selector: &Selector,
        mut found: AggregatedSeries,
        notes: &mut Annotations,
    ) -> Result<Computed, Error> {
        notes.add_source(&mut found.warnings, &mut found.infos);
        let steps = self.steps.count();
        if selector.steps(self.steps).count() < steps {
            let cells = found.values.len().saturating_mul(steps);
            self.meter.check_capacity(cells)?;
            found.repeat(steps);
        }
        let computed = Computed::new(found, steps, self.meter)?;
        if selector.function.is_some_and(RangeFunction::expects_counter) {
            computed.check_name(notes);
        }
        Ok(computed)
    }
}
