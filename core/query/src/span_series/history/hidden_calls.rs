//! Warns if old series that the cutover hides have clearly more calls than the spans. That happens
//! while only some pods of a service send their spans here, or only a sample of them.

use std::collections::BTreeMap;
use std::time::Duration;

use tributary_model::{Metric, MetricViews, Tenant};
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

use super::increases::Counters;
use super::old_metrics::{OldMetrics, OldService};
use super::recent::Recent;
use super::unnamed;
use crate::source::{MAX_HOLD, Selection, SourceError};
use crate::span_series::SpanSeries;
use crate::steps::Steps;

/// The calls are compared in so long a period at the end of a query.
const PERIOD: Millis = Millis::from_mins(10);
/// The old calls have to exceed the spans by this factor and this number. A Collector's counters rise
/// once a minute, so they can be a tenth off in the period.
const CLEARLY_MORE: (f64, f64) = (1.25, 20.0);

/// By tenant, the end of the period and the matchers on the service.
pub(super) type HiddenCalls = Recent<(Tenant, Timestamp, String), Option<String>>;

impl SpanSeries {
    pub(super) async fn warning_of_hidden_calls(
        &self,
        views: &MetricViews,
        old: &OldMetrics,
        on_service: &[&Matcher],
        selection: &Selection,
    ) -> Result<Option<String>, SourceError> {
        let end = selection.end.min(self.clock.now() - MAX_HOLD);
        let end = end - (end - Timestamp::EPOCH) % Millis::MINUTE;
        let matchers = Vec::from_iter(on_service.iter().map(ToString::to_string)).join(",");
        let key = (selection.tenant.clone(), end, matchers);
        if let Some(known) = self.history.hidden_calls.get(&key) {
            return Ok(known);
        }
        let period = Selection { start: end - PERIOD, end, ..selection.clone() };
        let lacking = Box::pin(self.services_that_lack_calls(views, old, on_service, &period));
        let warning = warning(&lacking.await?);
        let bytes = key.2.len() + warning.as_ref().map_or(0, String::len);
        self.history.hidden_calls.put(key, warning.clone(), bytes, Duration::from_secs(60));
        Ok(warning)
    }

    /// The selected services that lack calls, each with its old calls and its spans.
    async fn services_that_lack_calls(
        &self,
        views: &MetricViews,
        old: &OldMetrics,
        on_service: &[&Matcher],
        period: &Selection,
    ) -> Result<Vec<(String, f64, f64)>, SourceError> {
        let tenant = &period.tenant;
        let is_selected = |of: &&OldService| on_service.iter().all(|one| one.matches(of.name()));
        let selected = old.services.iter().filter(is_selected);
        let names = selected.clone().map(OldService::name).collect();
        let cutovers = self.cutovers(views.cutover, names, period).await?;
        let hidden = selected.filter(|of| cutovers[of.name()] <= period.start);
        let services = &Vec::from_iter(hidden);
        let steps = Steps { step: PERIOD, ..Steps::instant(period.end) };
        let mut old_calls = BTreeMap::<String, f64>::new();
        for metric in old.with_content(Metric::Calls, "") {
            let kept = Some(Vec::new());
            let counters =
                Counters { tenant, name: &metric.name, services, matchers: Vec::new(), kept };
            let rows = self.with_naming(unnamed()).increases(&counters, (steps, PERIOD)).await?;
            for (labels, calls) in rows.0 {
                let Some(service) = OldService::of(&labels) else { continue };
                let most = old_calls.entry(service.name().into()).or_default();
                *most = most.max(calls[0].unwrap_or_default());
            }
        }
        let names = Vec::from_iter(old_calls.keys().map(String::as_str));
        let spans = BTreeMap::from_iter(self.calls_by_service(tenant, &names, steps).await?);
        let with_spans = old_calls.iter().map(|(service, calls)| {
            (service.clone(), *calls, spans.get(&**service).map_or(0.0, |spans| spans[0]))
        });
        let (factor, number) = CLEARLY_MORE;
        Ok(with_spans.filter(|(_, calls, spans)| *calls > factor * spans + number).collect())
    }
}

fn warning(lacking: &[(String, f64, f64)]) -> Option<String> {
    let ((service, old_calls, spans), others) = lacking.split_first()?;
    let others = match others.len() {
        0 => String::new(),
        count => format!(", and {count} more services differ too"),
    };
    Some(format!(
        "the old system's series of {service} are hidden since its cutover, but have {old_calls:.0} calls in ten minutes in which {spans:.0} spans were counted here{others}: send all spans here, or set a later metrics.cutover in the tenant's file"
    ))
}
