//! One history of span metrics (decision 0120). Before a service's **cutover**, they come from the
//! **old series**: those that another system has made of the same spans, and that were imported or
//! written here. After it, they come from the spans.
//!
//! ```text
//! selector ─view─▶ old metrics of these days ─▶ their services ─▶ cutovers
//!                                                                    │
//!          result ◀─ join ◀─┬─ old series up to the cutovers ◀───────┘
//!                           └─ spans, as in any other query
//! ```
//!
//! Old series are read under any of the usual names, and get the name, the unit and the labels of
//! the view. A tenant without any pays for one cached listing.

mod buckets;
mod cutovers;
mod hidden_calls;
mod increases;
mod old_metrics;
mod rates;
mod recent;
mod samples;
mod span_source;

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{Cutover, Family, METRIC_NAME, Metric, MetricViews, NESTED, Naming};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::MetricSelector;
use tributary_time::{Millis, Timestamp};

use self::cutovers::FirstSpans;
use self::hidden_calls::HiddenCalls;
use self::old_metrics::{KnownOldMetrics, OldMetric, OldService};
pub use self::span_source::WithOldSeries;
use super::SpanSeries;
use super::sums::exact_name;
use crate::source::{Selection, SourceError};

/// A range across the cutover takes the old rate from so long a period, unless it is shorter itself.
/// That has several samples at all usual intervals of flushes and scrapes.
const RATE_PERIOD: Millis = Millis::from_mins(5);

/// What recent queries have found out.
#[derive(Default)]
pub(super) struct HistoryCaches {
    old_metrics: KnownOldMetrics,
    first_spans: FirstSpans,
    hidden_calls: HiddenCalls,
}

/// How a selection is read.
#[expect(clippy::large_enum_variant, reason = "a query has one, and takes it apart at once")]
pub(super) enum Route {
    /// From this source alone.
    Direct(SpanSeries),
    Joined(History),
}

/// The spans and the old series of a selection that names one span metric.
pub(super) struct History {
    /// It has the view, and reads no stored series.
    spans: SpanSeries,
    /// It takes no name for that of a span metric.
    ordinary: SpanSeries,
    selection: Selection,
    metric: Metric,
    /// The old metrics that have the same content, the preferred one first.
    old_metrics: Vec<OldMetric>,
    /// The selected services whose old series count in the selection, each with its cutover. That is
    /// the greatest time for a service without spans.
    cutovers: BTreeMap<OldService, Timestamp>,
    /// Whether there is nothing to join or to convert, as for a tenant that only stores the span
    /// metrics of another system.
    is_only_stored: bool,
    /// Whether a range that is shorter than [`RATE_PERIOD`] gets its share of that period's
    /// increase. In PromQL it has no value unless it has two samples.
    fills_short_ranges: bool,
    warnings: Vec<String>,
}

impl SpanSeries {
    /// Returns a source that leaves out the old series of tenants that have a cutover, and the stored
    /// series that have the name of episodes.
    #[must_use]
    pub fn without_old_series(self) -> Self {
        SpanSeries { ignores_old_series: true, ..self }
    }

    pub(super) async fn route(&self, selection: &Selection) -> Result<Route, SourceError> {
        let views = self.views(&selection.tenant);
        let source = self.with_view(&views, &selection.matchers);
        match self.route_with(source, &views.of_tenant, selection).await? {
            Route::Joined(history) if history.is_only_stored => Ok(Route::Direct(history.ordinary)),
            route => Ok(route),
        }
    }

    /// `source` has the selection's view.
    async fn route_with(
        &self,
        mut source: SpanSeries,
        views: &MetricViews,
        selection: &Selection,
    ) -> Result<Route, SourceError> {
        let naming = source.options.naming.clone();
        let Some(name) = exact_name(&selection.matchers) else {
            let selector = MetricSelector::new(&selection.matchers, &naming);
            if !selector.metrics(&Family::Spans).is_empty() {
                source.cutover = views.cutover;
            }
            return Ok(Route::Direct(source));
        };
        let metric = match naming.parse(name) {
            Some((Family::Spans, metric)) if metric != Metric::Seen => metric,
            _ => return Ok(Route::Direct(source)),
        };
        let is_usual = self.options.naming.parse(name).is_some();
        let has_cutover = views.cutover != Cutover::Disabled;
        if !has_cutover && is_usual {
            return Ok(Route::Direct(source));
        }
        source.has_only_spans = true;
        if self.ignores_old_series {
            return Ok(Route::Direct(source));
        }
        source.cutover = views.cutover;
        let ordinary = self.with_naming(unnamed());
        if !has_cutover {
            // A name stays with the stored series that have it, also for the days without any.
            let always =
                Selection { start: Timestamp::EPOCH, end: self.clock.now(), ..selection.clone() };
            let is_stored = self.old_metrics(views, &always).await?.has(name);
            return Ok(Route::Direct(if is_stored { ordinary } else { source }));
        }
        let start = selection.start.saturating_sub(RATE_PERIOD);
        let selection = Selection { start, ..selection.clone() };
        let found = self.old_metrics(views, &selection).await?;
        let old_metrics = found.with_content(metric, name);
        if old_metrics.is_empty() {
            return Ok(Route::Direct(source));
        }
        let on_service = matchers_on(&selection.matchers, &naming.service);
        let is_selected = |of: &&OldService| on_service.iter().all(|one| one.matches(of.name()));
        let selected = Vec::from_iter(found.services.iter().filter(is_selected));
        let names = BTreeSet::from_iter(selected.iter().map(|service| service.name()));
        let times = self.cutovers(views.cutover, names, &selection).await?;
        let has_only_old = !found.has_spans && times.values().all(|time| *time > selection.end);
        let is_unchanged = found.has(name) && old_metrics.len() == 1;
        let is_only_stored =
            has_only_old && is_unchanged && matchers_on(&selection.matchers, NESTED).is_empty();
        let cutovers = selected.iter().map(|service| ((*service).clone(), times[service.name()]));
        let cutovers = cutovers.filter(|(_, time)| *time > start).collect();
        let mut warnings = found.warnings.clone();
        warnings
            .extend(self.warning_of_hidden_calls(views, &found, &on_service, &selection).await?);
        let spans = source;
        Ok(Route::Joined(History {
            spans,
            ordinary,
            selection,
            metric,
            old_metrics,
            cutovers,
            is_only_stored,
            fills_short_ranges: false,
            warnings,
        }))
    }

    /// The time before which spans do not count.
    pub(super) fn first_counted(&self) -> Option<Timestamp> {
        match self.cutover {
            Cutover::At(time) => Some(time),
            Cutover::Disabled | Cutover::FirstSpan => self.tokens_since,
        }
    }
}

/// A naming that has no name which a metric can have.
fn unnamed() -> Naming {
    Naming { calls: "\0calls_total".into(), latency: "\0latency".into(), ..Naming::default() }
}

fn matchers_on<'a>(matchers: &'a [Matcher], label: &str) -> Vec<&'a Matcher> {
    matchers.iter().filter(|matcher| matcher.name() == label).collect()
}

fn name_matcher(name: &str) -> Matcher {
    Matcher::new(METRIC_NAME, MatchOp::Equal, name).expect("it is no pattern")
}

/// A matcher for these values. `None` if they are too many for one.
fn any_of<'a>(label: &str, values: impl IntoIterator<Item = &'a str>) -> Option<Matcher> {
    let escaped = Vec::from_iter(values.into_iter().map(regex_syntax::escape));
    Matcher::new(label, MatchOp::Regex, escaped.join("|")).ok()
}
