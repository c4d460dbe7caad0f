//! Finds out what a delete has to remove from the shards.
//!
//! A name in a delete stands only for what is stored under it: spans have the names of the cluster's
//! configuration, and old series their own. So `{__name__=~"traces_spanmetrics_.*"}` deletes the old
//! series of Tempo and keeps the spans, although a query with that selector reads both.
//!
//! Its matchers on labels mean what they mean in a query. So `{service_name="cart"}` also deletes the
//! old series that have `service="cart"`. Where a matcher could delete spans that its author did not
//! think of, the delete is refused.

use thiserror::Error;
use tributary_model::{Cutover, METRIC_NAME, NESTED, Naming};
use tributary_query::source::SourceError;
use tributary_selection::{MatchOp, Matcher};
use tributary_store::TimeRange;

use crate::context::Context;
use crate::migration::old_metrics::OldMetrics;
use crate::migration::service::Spelling;
use crate::migration::subject::Subject;
use crate::operators::old_series::conversion::SPAN_NAME_LABELS;
use crate::selector::requested_series::RequestedSeries;
use crate::selector::{Selector, listing_matcher};

/// The data that one selector of a delete removes.
#[derive(Debug)]
pub struct Deletion {
    /// The matchers for groups of span metrics, if it selects any.
    pub groups: Option<Vec<Matcher>>,
    /// The view in which `groups` select.
    pub naming: Naming,
    /// The selectors for stored series and OTLP metrics.
    pub series: Vec<Vec<Matcher>>,
}

#[derive(Debug, Error)]
pub enum DeletionError {
    #[error(
        "the calls, sum, count and buckets of span metrics can only be deleted together: select them \
         without le, as in {{__name__=~\"{0}.*\", service_name=\"cart\"}}. Without the pattern, the \
         service's stored series are deleted too, including those of an old system"
    )]
    PartialGroupMatch(String),
    #[error(
        "the label {label} is {own} in the spans, and the selector does not say whether it means \
         them: use {own} to delete both the spans and the old system's series, or add a metric name \
         or a pattern for the stored series that you mean"
    )]
    OtherViewsLabel { label: String, own: String },
    #[error(
        "the old system's series lack the label {NESTED}, so a matcher on it cannot select them for a \
         delete: use span_kind, or add {{__name__=~\"{0}.*\"}} to delete only spans"
    )]
    Nested(String),
    #[error(
        "the old system's series have too many services to convert the matchers: add a shorter time range"
    )]
    TooManyServices,
    #[error(transparent)]
    Source(#[from] SourceError),
}

impl Deletion {
    pub(crate) async fn new(
        context: Context<'_>,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> Result<Self, DeletionError> {
        let views = context.views();
        let naming = views.with_job(views.usual.clone());
        let groups = whole_groups(matchers, &naming)?;
        let mut deletion = Deletion { groups, naming, series: vec![matchers.to_vec()] };
        let mut old = OldMetrics::default();
        let selects_by_labels = matchers.iter().any(|matcher| matcher.name() != METRIC_NAME);
        if views.tenant.cutover != Cutover::Disabled && selects_by_labels {
            old = OldMetrics::find(context, Subject::SpanMetrics, range).await?;
        }
        // The names of the old metrics, grouped by the view whose labels they have.
        let mut old_views = Vec::<(Naming, Vec<&str>)>::new();
        for metric in &old.metrics {
            let view = Selector::new(&[Matcher::equal(METRIC_NAME, &metric.name)], views).naming;
            match old_views.iter_mut().find(|(known, _)| renamed(known) == renamed(&view)) {
                Some((_, names)) => names.push(&metric.name),
                None => old_views.push((view, vec![&metric.name])),
            }
        }
        if deletion.groups.is_some() {
            for view in views.listed().iter().chain(old_views.iter().map(|(view, _)| view)) {
                deletion.refuse_labels_of(view, matchers)?;
            }
        }
        for (view, mut names) in old_views {
            let on_name = || matchers.iter().filter(|matcher| matcher.name() == METRIC_NAME);
            names.retain(|name| on_name().all(|matcher| matcher.matches(name)));
            if !names.is_empty() {
                deletion.convert(matchers, &view, &names, &old)?;
            }
        }
        Ok(deletion)
    }

    /// Fails if a matcher is on a label by which only another view names services or spans.
    fn refuse_labels_of(&self, view: &Naming, matchers: &[Matcher]) -> Result<(), DeletionError> {
        for (label, own) in renamed(view).into_iter().zip(renamed(&self.naming)) {
            if label != own && matchers.iter().any(|matcher| matcher.name() == label) {
                return Err(DeletionError::OtherViewsLabel {
                    label: label.into(),
                    own: own.into(),
                });
            }
        }
        Ok(())
    }

    /// Selects the old series with these names, which belong to one view, by the labels that they
    /// are stored with.
    fn convert(
        &mut self,
        matchers: &[Matcher],
        view: &Naming,
        names: &[&str],
        old: &OldMetrics,
    ) -> Result<(), DeletionError> {
        if matchers.iter().any(|matcher| matcher.name() == NESTED) {
            return Err(DeletionError::Nested(self.naming.prefix().into()));
        }
        let mut on_service = Vec::new();
        let mut on_span_name = Vec::new();
        let mut common = Vec::new();
        // A selector that has only names of old series gets no labels of spans in a query.
        let other = if self.groups.is_some() { &self.naming } else { view };
        for matcher in matchers {
            let label = matcher.name();
            if label == view.service || label == other.service {
                on_service.push(matcher);
            } else if label == view.span_name || label == other.span_name {
                on_span_name.push(matcher);
            } else {
                common.push(matcher.clone());
            }
        }
        if on_service.is_empty() && on_span_name.is_empty() {
            return Ok(());
        }
        // Unconverted, `service_name!="cart"` would match all series that have `service`.
        self.series[0].push(listing_matcher(
            METRIC_NAME,
            MatchOp::NotRegex,
            names.iter().copied(),
        )?);
        common.push(listing_matcher(METRIC_NAME, MatchOp::Regex, names.iter().copied())?);
        for service in service_selectors(&on_service, old)? {
            for span_name in span_name_selectors(&on_span_name, view) {
                self.series.push([&common[..], &service, &span_name].concat());
            }
        }
        Ok(())
    }
}

/// The labels that differ between views.
fn renamed(view: &Naming) -> [&str; 2] {
    [&view.service, &view.span_name]
}

/// Returns the matchers for groups that select the same data as `matchers`. `None` if they select
/// no series of any group.
fn whole_groups(
    matchers: &[Matcher],
    naming: &Naming,
) -> Result<Option<Vec<Matcher>>, DeletionError> {
    let requested = RequestedSeries::new(matchers, naming);
    if !requested.any_span_metric() {
        return Ok(None);
    }
    if !requested.is_all_or_nothing() {
        return Err(DeletionError::PartialGroupMatch(naming.prefix().into()));
    }
    Ok(Some(requested.store_matchers().into_iter().cloned().collect()))
}

/// Selectors that together match the old series of the services that pass some matchers.
fn service_selectors(
    matchers: &[&Matcher],
    old: &OldMetrics,
) -> Result<Vec<Vec<Matcher>>, DeletionError> {
    if matchers.is_empty() {
        return Ok(vec![Vec::new()]);
    }
    if old.warning.is_some() {
        return Err(DeletionError::TooManyServices);
    }
    let passes = |name: &str| matchers.iter().all(|matcher| matcher.matches(name));
    let spellings: Vec<_> = old.spellings.iter().filter(|one| passes(one.name())).collect();
    let selectors = Spelling::selectors(&spellings, Subject::SpanMetrics)?.into_iter();
    let mut selectors: Vec<_> = selectors.map(|(_, matchers)| matchers).collect();
    if passes("") {
        let labels = Subject::SpanMetrics.service_labels().iter();
        selectors.push(labels.map(|label| Matcher::equal(*label, "")).collect());
    }
    Ok(selectors)
}

/// Selectors that together match the old series whose span names pass some matchers. The first label
/// that a series has of those for the span name counts.
fn span_name_selectors(matchers: &[&Matcher], view: &Naming) -> Vec<Vec<Matcher>> {
    if matchers.is_empty() {
        return vec![Vec::new()];
    }
    let mut labels = vec![&*view.span_name];
    labels.extend(SPAN_NAME_LABELS.into_iter().filter(|label| *label != view.span_name));
    let mut selectors = Vec::new();
    for (index, label) in labels.iter().enumerate() {
        let mut selector: Vec<_> =
            labels[..index].iter().map(|preferred| Matcher::equal(*preferred, "")).collect();
        if index + 1 < labels.len() {
            selector.extend(Matcher::new(*label, MatchOp::NotEqual, ""));
        }
        for matcher in matchers {
            selector
                .push(Matcher::new(*label, matcher.op(), matcher.value()).expect("it was valid"));
        }
        selectors.push(selector);
    }
    selectors
}
