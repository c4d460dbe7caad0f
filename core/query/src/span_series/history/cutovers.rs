//! Finds the first span of each service in its aggregates, in ever shorter steps. A search goes only
//! as far as its query needs: one about the present is content with the month. Late data can only
//! move a first span back, so a search is repeated only for queries that reach back to it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tributary_model::{Cutover, Tenant};
use tributary_time::{Millis, Timestamp};

use super::recent::Recent;
use super::{any_of, name_matcher};
use crate::source::{
    AggregateOp, AggregateRequest, Aggregation, Grouping, SampleFunction, Selection, SourceError,
};
use crate::span_series::SpanSeries;
use crate::span_series::boundaries::Boundaries;
use crate::span_series::nodes::{Wanted, with_retries};
use crate::steps::Steps;

/// The usual width of a window.
const WINDOW: Millis = Millis::from_secs(10);
/// The lengths of the steps of a search. Each is a multiple of the next.
const STEP_LENGTHS: [Millis; 5] =
    [Millis::from_days(32), Millis::DAY, Millis::HOUR, Millis::MINUTE, WINDOW];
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
    start: Timestamp,
    /// An index into [`STEP_LENGTHS`].
    level: usize,
}

impl Period {
    fn end(self) -> Timestamp {
        self.start + STEP_LENGTHS[self.level]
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
    ) -> Result<BTreeMap<&'a str, Timestamp>, SourceError> {
        let tenant = &selection.tenant;
        let mut found = BTreeMap::new();
        let mut unknown = Vec::new();
        let mut without_spans = Vec::new();
        let is_earlier =
            |known: &Option<Period>| known.is_some_and(|period| period.end() <= selection.start);
        for service in services.iter().copied() {
            let key = (tenant.clone(), service.to_owned());
            match self.history.first_spans.get_if_fresh_or(&key, is_earlier) {
                Some(Some(period)) => _ = found.insert(service, period),
                Some(None) => without_spans.push(service),
                None => unknown.push(service),
            }
        }
        let now = self.clock.now();
        let ending_now = |level: usize, steps: i64| {
            let step = STEP_LENGTHS[level];
            let start = (now.floor(step) - (steps - 1) * step).max(Timestamp::EPOCH);
            (Period { start, level }, now)
        };
        found.extend(self.search(tenant, &unknown, ending_now(0, LONGEST_STEPS)).await?);
        for service in unknown.into_iter().filter(|service| !found.contains_key(service)) {
            let key = (tenant.clone(), service.into());
            self.history.first_spans.put(key, None, service.len(), LIFETIME_WITHOUT_SPANS);
        }
        // Until their first spans are noticed, these would count twice.
        found.extend(self.search(tenant, &without_spans, ending_now(2, 2)).await?);

        let boundaries = self.boundaries(selection).await?;
        for (level, step) in STEP_LENGTHS.into_iter().enumerate().skip(1) {
            let mut by_period = BTreeMap::<Period, Vec<&str>>::new();
            for (service, period) in found.iter().filter(|(_, of)| of.level == level - 1) {
                by_period.entry(*period).or_default().push(service);
            }
            for (period, services) in by_period {
                let start = period.start;
                let end = period.end();
                let matters = start <= selection.end && selection.start < end;
                if matters && boundaries.width_at(end) <= step.max(boundaries.window) {
                    let steps = (Period { start, level }, end);
                    found.extend(self.search(tenant, &services, steps).await?);
                }
            }
        }
        let earliest = if let Cutover::At(time) = cutover { time } else { Timestamp::MIN };
        let time = |period: &Period| boundaries.at_or_before(period.start.max(earliest));
        Ok(services
            .into_iter()
            .map(|of| (of, found.get(of).map_or(Timestamp::MAX, time)))
            .collect())
    }

    /// Where the windows of a selection's tenant end.
    pub(super) async fn boundaries(
        &self,
        selection: &Selection,
    ) -> Result<Boundaries, SourceError> {
        let shards = with_retries(|| Box::pin(self.open_shards(selection, Wanted::Deltas))).await?;
        let layouts =
            shards.views.iter().flat_map(|of| of.layouts_with_last_use(&selection.tenant));
        let latest = layouts.max_by_key(|(used_at, _)| *used_at);
        let window = latest.map_or(WINDOW, |(_, layout)| layout.window_width());
        Ok(Boundaries { window, cutoffs: shards.cutoffs(selection) })
    }

    /// Searches the steps from `first` to the one that has `end`, and remembers what it finds.
    async fn search<'a>(
        &self,
        tenant: &Tenant,
        services: &[&'a str],
        (first, end): (Period, Timestamp),
    ) -> Result<Vec<(&'a str, Period)>, SourceError> {
        let step = STEP_LENGTHS[first.level];
        let steps = Steps { start: first.start + step, end: end + step - Millis::ONE, step };
        let steps = Steps { end: steps.end.max(steps.start), ..steps };
        let mut found = Vec::new();
        for (service, calls) in self.calls_by_service(tenant, services, steps).await? {
            let Some(index) = calls.iter().position(|calls| *calls > 0.0) else { continue };
            let period = Period { start: steps.at(index) - step, ..first };
            let age = self.clock.now() - steps.at(index);
            let lifetime = (age / 10).to_duration().clamp(LIFETIMES[0], LIFETIMES[1]);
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
            offset: Millis::ZERO,
            function: SampleFunction::Increase { range: steps.step },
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
