//! Samples in memory that queries see on top of the stored ones: the results of rules until the
//! shards have them, and all data of a unit test.

use std::collections::BTreeMap;

use async_trait::async_trait;
use tributary_model::{Labels, METRIC_NAME, SampleValue};
use tributary_query::MemoryCheck;
use tributary_query::source::{
    ScanRequest, ScanResult, Selection, Series, SeriesSet, SeriesSource, SourceError,
};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::{Millis, Timestamp};

pub(crate) type Points = BTreeMap<Timestamp, SampleValue>;

#[derive(Debug, Default)]
pub(crate) struct Results {
    by_metric: BTreeMap<String, BTreeMap<Labels, Points>>,
    /// About the memory of all that was added.
    bytes: usize,
    /// The time from which on the stored samples of these series are hidden, because a backfill
    /// computes them again.
    replaces_from: Option<Timestamp>,
}

/// What a series or an alert with these labels counts towards a budget.
pub(super) fn series_bytes(labels: &Labels) -> usize {
    const OVERHEAD_BYTES: usize = 128;
    OVERHEAD_BYTES + labels.bytes()
}

pub(crate) fn is_stale(value: &SampleValue) -> bool {
    *value == SampleValue::STALE
}

/// Whether two sample values are equal except for floating-point rounding, such as that of sums
/// added in a different order.
pub(crate) fn is_close(a: &SampleValue, b: &SampleValue) -> bool {
    let are_close = |a: f64, b: f64| {
        a == b || (a.is_nan() && b.is_nan()) || (a - b).abs() <= 1e-12 * a.abs().min(b.abs())
    };
    match (a.histogram(), b.histogram()) {
        (None, None) => are_close(a.float(), b.float()),
        (Some(a), Some(b)) => a.is_close_to(&b, are_close),
        _ => false,
    }
}

impl Results {
    /// Returns results that hide the stored samples from `from` on: those of the given series, and
    /// of all that are added.
    pub(crate) fn replacing<'a>(from: Timestamp, series: impl Iterator<Item = &'a Labels>) -> Self {
        let mut results = Results { replaces_from: Some(from), ..Results::default() };
        for labels in series {
            results.points_mut(labels);
        }
        results
    }

    /// Adds a sample. The first value for a time wins, as in the shards. Only a stale marker is
    /// replaced, so that a series that one rule has ended may be continued by another one.
    pub(crate) fn add(&mut self, labels: &Labels, time: Timestamp, value: impl Into<SampleValue>) {
        let points = self.points_mut(labels);
        let value = value.into();
        let bytes = value.heap_bytes() + if points.is_empty() { series_bytes(labels) } else { 0 };
        let known = points.entry(time).or_insert(SampleValue::STALE);
        if is_stale(known) {
            *known = value;
        }
        self.bytes += bytes;
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn end(&mut self, labels: &Labels, time: Timestamp) {
        self.add(labels, time, SampleValue::STALE);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Labels, &Points)> {
        self.by_metric.values().flatten()
    }

    /// Keeps only the series that pass the filter which `filter_for` returns for their metric.
    pub(crate) fn retain<F: Fn(&Labels) -> bool>(&mut self, filter_for: impl Fn(&str) -> F) {
        for (metric, series) in &mut self.by_metric {
            let is_kept = filter_for(metric);
            series.retain(|labels, _| is_kept(labels));
        }
    }

    fn points_mut(&mut self, labels: &Labels) -> &mut Points {
        let metric = labels.get(METRIC_NAME).unwrap_or_default();
        self.by_metric.entry(metric.into()).or_default().entry(labels.clone()).or_default()
    }

    fn matching<'a>(
        &'a self,
        matchers: &'a [Matcher],
    ) -> impl Iterator<Item = (&'a Labels, &'a Points)> {
        let name_matchers = || matchers.iter().filter(|matcher| matcher.name() == METRIC_NAME);
        let metrics = self
            .by_metric
            .iter()
            .filter(move |(name, _)| name_matchers().all(|matcher| matcher.matches(name)));
        metrics
            .flat_map(|(_, series)| series)
            .filter(move |(labels, _)| Matcher::all_match(matchers, labels))
    }
}

/// A source of series for rule queries, which overlays the stored series with the rule results that
/// are in memory.
pub(super) struct WithResults<'a> {
    /// The results in memory, the earliest first.
    pub(super) results: Vec<&'a Results>,
    pub(super) stored: Option<&'a dyn SeriesSource>,
    /// Given the name of a metric, tells whether the results in memory have all samples that
    /// queries need of it, so that the stored series need not be read.
    pub(super) is_in_memory: fn(&str) -> bool,
    pub(super) memory: &'a MemoryCheck,
}

#[async_trait]
impl SeriesSource for WithResults<'_> {
    async fn select(&self, selection: &Selection) -> Result<SeriesSet, SourceError> {
        let Some(stored) = self.stored_for(&selection.matchers) else {
            return self.added_to(SeriesSet::default(), selection);
        };
        self.added_to(stored.select(selection).await?, selection)
    }

    fn announce(&self, scans: &[ScanRequest]) {
        if let Some(stored) = self.stored {
            stored.announce(scans);
        }
    }

    async fn scan(&self, request: &ScanRequest) -> Result<ScanResult, SourceError> {
        let has_results = |results: &&Results| results.matching(&request.matchers).next().is_some();
        let mut scanned = ScanResult::default();
        if let Some(stored) = self.stored_for(&request.matchers) {
            if !self.results.iter().any(has_results) {
                return stored.scan(request).await;
            }
            let computation = request.computation.for_each_series();
            let each = ScanRequest { computation, ..request.clone() };
            scanned.add(stored.scan(&each).await?, &each.computation);
        }
        scanned.samples = self.added_to(scanned.samples, &request.selection())?;
        Ok(scanned)
    }

    async fn complete_to(&self, selection: &Selection) -> Result<Option<Timestamp>, SourceError> {
        let Some(stored) = self.stored else { return Ok(None) };
        stored.complete_to(selection).await
    }
}

impl WithResults<'_> {
    /// The source of stored series to read for a selector. `None` if there is none, or if the
    /// results in memory already have all that is needed.
    fn stored_for(&self, matchers: &[Matcher]) -> Option<&dyn SeriesSource> {
        let names_one_in_memory = |matcher: &Matcher| {
            matcher.name() == METRIC_NAME
                && matcher.op() == MatchOp::Equal
                && (self.is_in_memory)(matcher.value())
        };
        if matchers.iter().any(names_one_in_memory) { None } else { self.stored }
    }

    /// Adds the selected results to the stored series.
    fn added_to(
        &self,
        mut set: SeriesSet,
        selection: &Selection,
    ) -> Result<SeriesSet, SourceError> {
        let mut new = BTreeMap::<&Labels, Points>::new();
        let mut hidden_from = BTreeMap::new();
        for results in self.results.iter().rev() {
            for (labels, points) in results.matching(&selection.matchers) {
                let selected: Points = points
                    .range(selection.start + Millis::ONE..)
                    .take_while(|(time, _)| **time <= selection.end)
                    .map(|(time, value)| (*time, value.clone()))
                    .collect();
                hidden_from.extend(results.replaces_from.map(|from| (labels, from)));
                if !selected.is_empty() || results.replaces_from.is_some() {
                    new.entry(labels).or_default().extend(selected);
                }
            }
        }
        set.series.retain(|series| {
            let Some(points) = new.get_mut(&series.labels) else { return true };
            let end = hidden_from.get(&series.labels).copied().unwrap_or(Timestamp::MAX);
            points.extend(series.points().filter(|(time, _)| *time < end));
            false
        });
        for (labels, points) in new.into_iter().filter(|(_, points)| !points.is_empty()) {
            let points: Vec<_> = points.into_iter().collect();
            set.series.push(Series::from_points(labels.clone(), &points, self.memory)?);
        }
        Ok(set)
    }
}
