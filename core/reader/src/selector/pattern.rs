//! Decides what a selector without an exact name reads.
//!
//! A pattern such as `.*calls_total` matches the same spans in many views. It reads each metric
//! under one name only, so that no span counts twice, and the response names the others.

use std::collections::BTreeSet;

use tributary_model::{CostMetric, Family, METRIC_NAME, Metric, Naming, TokenKind};
use tributary_selection::Matcher;
use tributary_store::MetricSelector;

use super::named::Named;
use super::views::Views;

/// The most names of a pattern that are read by selectors of their own. The others are left out.
const MAX_SEPARATE_NAMES: usize = 64;
/// The labels that name the service, in one view or another.
const SERVICE_LABELS: [&str; 2] = ["service_name", "service"];

/// The metrics that a pattern matches, besides ordinary ones.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pattern {
    /// The names in the pattern's own view that have old series before a cutover.
    pub(crate) with_old_series: Vec<String>,
    /// The names that are read as exact ones. The pattern's view does not give them, or they are
    /// histograms whose quantiles need the fine buckets.
    pub(crate) separate: Vec<String>,
    /// The names that match, but are not read. Those with data of their own come first, and then the
    /// other names of metrics that are read.
    pub(crate) left_out: Vec<String>,
}

/// A name that a pattern matches.
struct Match {
    name: String,
    named: Named,
    /// Whether its view has the labels that the other matchers require.
    has_labels: bool,
    /// Its view, if a pattern can read that as a whole. In a tenant's own namespace it cannot, since
    /// any counter could be taken for a sum there.
    view: Option<Naming>,
}

impl Pattern {
    /// Returns what some matchers read, with their view. That is the first view in which they match
    /// a metric: one that the tenant lists, that of the configuration, or any other.
    pub(super) fn new(matchers: &[Matcher], views: &Views) -> (Pattern, Naming) {
        let on_name: Vec<_> = matchers.iter().filter(|one| one.name() == METRIC_NAME).collect();
        let candidates = candidate_views(&on_name, views);
        let mut matches = matching_names(matchers, &candidates, views);
        matches.sort_by_key(|found| !found.has_labels);
        let listed = matches.iter().filter(|found| found.named.is_listed());
        let with_sums = candidates.iter().filter(|(naming, is_whole)| {
            *is_whole && MetricSelector::new(matchers, naming).may_select_sums()
        });
        let view = listed
            .filter_map(|found| found.view.as_ref())
            .chain(with_sums.map(|(naming, _)| naming))
            .next()
            .map_or_else(|| views.listed().swap_remove(0), |view| views.with_job(view.clone()));

        // `.+` must not compute the cost and the service graph, but `.*cost.*` means them.
        let reads_unlisted = on_name.iter().any(|matcher| matcher.named_values().is_some())
            || !matches.iter().any(|found| found.named.is_listed());
        let (in_view, others): (Vec<_>, Vec<_>) = matches.into_iter().partition(|found| {
            let own = view.parse(&found.name);
            let own = own.map(|(family, metric)| Named::SpanMetric(family, metric));
            found.named.is_listed() && own.as_ref() == Some(&found.named)
        });
        let mut pattern = Pattern::default();
        let mut read = Vec::new();
        let has_only_buckets = in_view.iter().all(|found| found.named.is_buckets());
        for Match { name, named, .. } in in_view {
            if has_only_buckets {
                pattern.separate.push(name.clone());
            }
            if named.with_old_series().is_some() {
                pattern.with_old_series.push(name);
            }
            read.push(named);
        }
        if on_name.is_empty() {
            return (pattern, view);
        }
        let mut other_names = Vec::new();
        for Match { name, named, .. } in others {
            if read.contains(&named) {
                other_names.push(name);
                continue;
            }
            if (named.is_listed() || reads_unlisted) && pattern.separate.len() < MAX_SEPARATE_NAMES
            {
                pattern.separate.push(name);
            } else {
                pattern.left_out.push(name);
            }
            read.push(named);
        }
        pattern.left_out.append(&mut other_names);
        (pattern, view)
    }
}

/// Whether series with the labels of a view can pass these matchers. They cannot if a matcher
/// requires the label by which another view names the service.
pub(crate) fn has_labels_of(matchers: &[Matcher], naming: &Naming) -> bool {
    matchers.iter().all(|matcher| {
        let label = matcher.name();
        label == naming.service || !SERVICE_LABELS.contains(&label) || matcher.matches("")
    })
}

/// The views whose names may match, the preferred ones first. Each comes with whether a pattern can
/// read it as a whole.
fn candidate_views(on_name: &[&Matcher], views: &Views) -> Vec<(Naming, bool)> {
    let mut candidates: Vec<_> = views.listed().into_iter().map(|view| (view, true)).collect();
    if on_name.is_empty() {
        candidates.truncate(1);
        return candidates;
    }
    candidates.push((views.usual.clone(), true));
    let may_match = |prefix: &str| on_name.iter().all(|matcher| matcher.may_start_with(prefix));
    for (naming, is_own) in views.tenant.names.views_in(may_match) {
        let is_whole = !is_own && !naming.prefix().is_empty();
        candidates.push((naming, is_whole));
    }
    candidates
}

/// The names that the matchers select in these views, and among the metrics that have no view.
fn matching_names(
    matchers: &[Matcher],
    candidates: &[(Naming, bool)],
    views: &Views,
) -> Vec<Match> {
    let on_name = || matchers.iter().filter(|matcher| matcher.name() == METRIC_NAME);
    let mut known = BTreeSet::new();
    let mut is_new_match = |name: &str| {
        on_name().all(|matcher| matcher.matches(name)) && known.insert(name.to_owned())
    };
    let mut matches = Vec::new();
    let metrics = known_metrics();
    for (naming, is_whole) in candidates {
        let has_labels = has_labels_of(matchers, naming);
        for (family, metric) in metrics.iter().filter(|known| *is_whole || known.0 == Family::Spans)
        {
            let name = naming.metric(family, *metric);
            if is_new_match(&name) {
                let named = Named::from_span_metric(family.clone(), *metric);
                let view = is_whole.then(|| naming.clone());
                matches.push(Match { name, named, has_labels, view });
            }
        }
    }
    // Tenants choose the names of sums, so these are known only where the pattern lists them.
    let spelled_out = on_name().filter_map(Matcher::named_values).flatten().map(String::as_str);
    for name in Named::without_view().map(|(name, _)| name).chain(spelled_out) {
        if !is_new_match(name) {
            continue;
        }
        let (named, naming) = Named::from_name(name, views);
        if named != Named::Ordinary {
            let has_labels = has_labels_of(matchers, &naming);
            let view = (!naming.prefix().is_empty()).then_some(naming);
            matches.push(Match { name: name.into(), named, has_labels, view });
        }
    }
    matches
}

/// All metrics that a view has for every tenant.
fn known_metrics() -> Vec<(Family, Metric)> {
    let mut all = Vec::new();
    for family in Family::BUILT_IN {
        let metrics = family.metrics().iter().chain(family.unlisted_metrics());
        all.extend(metrics.map(|metric| (family.clone(), *metric)));
    }
    all.extend(TokenKind::ALL.map(|kind| (kind.family(), Metric::Total)));
    all.extend(CostMetric::ALL.map(|cost| (cost.family(), Metric::Total)));
    all
}
