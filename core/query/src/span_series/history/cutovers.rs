//! Finds the first span of each service in its aggregates, in ever shorter steps. A search goes only
//! as far as its query needs: one about the present is content with the month. Late data can only
//! move a first span back, so a search is repeated only for queries that reach back to it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tributary_model::{Cutover, Tenant};
use tributary_runtime::DAY_MS;

use super::recent::Recent;
use super::{any_of, name_matcher};
use crate::source::{
    AggregateOp, AggregateRequest, Aggregation, Grouping, SampleFunction, Selection, SourceError,
    TimeMs,
};
use crate::span_series::SpanSeries;
use crate::span_series::boundaries::{Boundaries, HOUR_MS};
use crate::span_series::nodes::{Wanted, with_retries};
use crate::steps::Steps;

/// The usual width of a window.
const WINDOW_MS: TimeMs = 10_000;
/// The lengths of the steps of a search. Each is a multiple of the next.
const STEPS_MS: [TimeMs; 5] = [32 * DAY_MS, DAY_MS, HOUR_MS, 60_000, WINDOW_MS];
/// The number of the longest steps that are searched, which is eleven years.
const LONGEST_STEPS: i64 = 128;
/// Late data can move a first span back. The older it is, the rarer that is, so a result is kept for
/// a tenth of its age, within these limits.
const LIFETIMES: [Duration; 2] = [Duration::from_secs(60), Duration::from_secs(3600)];
/// Every query searches the last hours for a service without spans. Its whole history is searched
/// again after this time.
const LIFETIME_WITHOUT_SPANS: Duration = Duration::from_secs(600);

/// By tenant and service. `None` if the service had no spans.
pub(super) type FirstSpans = Recent<(Tenant, String), Option<Period>>;

/// The step of a search in which a first span lies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Period {
    start_ms: TimeMs,
    /// An index into [`STEPS_MS`].
    level: usize,
}

impl Period {
    fn end_ms(self) -> TimeMs {
        self.start_ms + STEPS_MS[self.level]
    }
}

impl SpanSeries {
    /// The cutover of each service, or the greatest time for one without spans. A cutover outside
    /// the selection is only certain to be on the right side of it.
    pub(super) async fn cutovers<'a>(
        &self,
        cutover: Cutover,
        services: BTreeSet<&'a str>,
        selection: &Selection,
    ) -> Result<BTreeMap<&'a str, TimeMs>, SourceError> {
        let tenant = &selection.tenant;
        let mut found = BTreeMap::new();
        let mut unknown = Vec::new();
        let mut without_spans = Vec::new();
        let is_earlier =
            |known: &Option<Period>| known.is_some_and(|period| period.end_ms() <= selection.start);
        for service in services.iter().copied() {
            let key = (tenant.clone(), service.to_owned());
            match self.history.first_spans.get_if_fresh_or(&key, is_earlier) {
                Some(Some(period)) => _ = found.insert(service, period),
                Some(None) => without_spans.push(service),
                None => unknown.push(service),
            }
        }
        let now_ms = self.clock.now_ms();
        let ending_now = |level: usize, steps: i64| {
            let start_ms = (now_ms / STEPS_MS[level] + 1 - steps).max(0) * STEPS_MS[level];
            (Period { start_ms, level }, now_ms)
        };
        found.extend(self.search(tenant, &unknown, ending_now(0, LONGEST_STEPS)).await?);
        for service in unknown.into_iter().filter(|service| !found.contains_key(service)) {
            let key = (tenant.clone(), service.into());
            self.history.first_spans.put(key, None, service.len(), LIFETIME_WITHOUT_SPANS);
        }
        // Until their first spans are noticed, these would count twice.
        found.extend(self.search(tenant, &without_spans, ending_now(2, 2)).await?);

        let boundaries = self.boundaries(selection).await?;
        for (level, step_ms) in STEPS_MS.into_iter().enumerate().skip(1) {
            let mut by_period = BTreeMap::<Period, Vec<&str>>::new();
            for (service, period) in found.iter().filter(|(_, of)| of.level == level - 1) {
                by_period.entry(*period).or_default().push(service);
            }
            for (period, services) in by_period {
                let start_ms = period.start_ms;
                let end_ms = period.end_ms();
                let matters = start_ms <= selection.end && selection.start < end_ms;
                if matters && boundaries.width_at(end_ms) <= step_ms.max(boundaries.window_ms) {
                    let steps = (Period { start_ms, level }, end_ms);
                    found.extend(self.search(tenant, &services, steps).await?);
                }
            }
        }
        let earliest_ms = if let Cutover::At(time_ms) = cutover { time_ms } else { TimeMs::MIN };
        let time = |period: &Period| boundaries.at_or_before(period.start_ms.max(earliest_ms));
        Ok(services.into_iter().map(|of| (of, found.get(of).map_or(TimeMs::MAX, time))).collect())
    }

    /// Where the windows of a selection's tenant end.
    pub(super) async fn boundaries(
        &self,
        selection: &Selection,
    ) -> Result<Boundaries, SourceError> {
        let shards = with_retries(|| Box::pin(self.open_shards(selection, Wanted::Deltas))).await?;
        let layouts =
            shards.views.iter().flat_map(|of| of.layouts_with_last_use(&selection.tenant));
        let latest = layouts.max_by_key(|(used_ms, _)| *used_ms);
        let window_ms = latest.map_or(WINDOW_MS, |(_, layout)| layout.window_ms().into());
        Ok(Boundaries { window_ms, cutoffs: shards.cutoffs(selection) })
    }

    /// Searches the steps from `first` to the one that has `end_ms`, and remembers what it finds.
    async fn search<'a>(
        &self,
        tenant: &Tenant,
        services: &[&'a str],
        (first, end_ms): (Period, TimeMs),
    ) -> Result<Vec<(&'a str, Period)>, SourceError> {
        let step = STEPS_MS[first.level];
        let steps = Steps { start: first.start_ms + step, end: end_ms + step - 1, step };
        let steps = Steps { end: steps.end.max(steps.start), ..steps };
        let mut found = Vec::new();
        for (service, calls) in self.calls_by_service(tenant, services, steps).await? {
            let Some(index) = calls.iter().position(|calls| *calls > 0.0) else { continue };
            let period = Period { start_ms: steps.at(index) - step, ..first };
            let age_ms = (self.clock.now_ms() - steps.at(index)).max(0);
            let lifetime =
                Duration::from_millis(age_ms as u64 / 10).clamp(LIFETIMES[0], LIFETIMES[1]);
            let key = (tenant.clone(), service.into());
            self.history.first_spans.put(key, Some(period), service.len(), lifetime);
            found.push((service, period));
        }
        Ok(found)
    }

    /// The number of spans in each step, for those of the sorted services that have any series.
    pub(super) async fn calls_by_service<'a>(
        &self,
        tenant: &Tenant,
        services: &[&'a str],
        steps: Steps,
    ) -> Result<Vec<(&'a str, Vec<f64>)>, SourceError> {
        if services.is_empty() {
            return Ok(Vec::new());
        }
        let source = SpanSeries { cutover: Cutover::Disabled, ..self.clone() };
        let naming = &source.options.naming;
        let mut matchers = vec![name_matcher(&naming.calls)];
        matchers.extend(any_of(&naming.service, services.iter().copied()));
        let grouping = Grouping::By(vec![naming.service.clone()]);
        let request = AggregateRequest {
            tenant: tenant.clone(),
            matchers,
            steps,
            offset: 0,
            function: SampleFunction::Increase { range_ms: steps.step },
            aggregation: Some(Aggregation { op: AggregateOp::Sum, grouping }),
            only_complete: false,
        };
        let sums = with_retries(|| Box::pin(source.read_aggregate(&request, None))).await?;
        let rows = sums.labels.iter().zip(sums.values.chunks_exact(steps.count()));
        let with_service = rows.filter_map(|(labels, calls)| {
            let index = services.binary_search(&labels.get(&naming.service)?).ok()?;
            Some((services[index], calls.to_vec()))
        });
        Ok(with_service.collect())
    }
}
