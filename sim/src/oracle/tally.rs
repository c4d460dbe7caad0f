//! Converts what a shard holds, or a batch carries, into the form in which the oracle counts.

use std::sync::Arc;

use tributary_model::{DeltaSet, Family, Group, GroupContent, Tenant};
use tributary_oracle::{Delta, Series, WindowEnd};

pub(crate) type Tally = tributary_oracle::Tally<Arc<Series>>;

/// The prefix of the pseudo span name of an instance's series. The name of the instance follows.
pub(crate) const INSTANCE_PREFIX: &str = "(instance) ";
/// The pseudo span name of the series that add up tokens.
pub(crate) const TOKENS_NAME: &str = "(tokens)";
/// The pseudo span name of the series of calls to a model.
pub(crate) const MODEL_NAME: &str = "(model)";
/// The prefix of the pseudo span name of a dependency's series. See [`call_name`].
pub(crate) const CALL_PREFIX: &str = "(call) ";

/// The tenant whose spans overflow. Which of them do depends on their order, so the oracle counts
/// them only by the labels that overflow groups keep.
pub(crate) const CROWDED: &str = "crowded";

/// Converts the content of a shard or a batch into a tally. It omits the aggregates, which are
/// compared with their members instead, and OTLP deltas, which have an oracle of their own.
pub(crate) fn tally_of(content: &DeltaSet) -> Tally {
    let mut tally = Tally::default();
    for (tenant, content) in &content.tenants {
        let groups = content.layouts.values().flat_map(|by_layout| {
            by_layout.groups.values().map(|group| (&by_layout.layout, group))
        });
        let members = groups.filter(|(_, content)| {
            let family = &content.group.family;
            !family.is_aggregate() && *family != Family::Otlp
        });
        for (layout, GroupContent { group, windows }) in members {
            let series = series_of(tenant, group);
            for (end, delta) in windows {
                // The oracle takes tokens for seconds. They are so many that they all lie in its
                // last bucket.
                let last_bucket =
                    (!group.family.has_histogram()).then_some((u64::MAX, delta.count));
                // An amount is in trillionths, and a duration in millionths of a second.
                let sum = if last_bucket.is_some() { delta.sum / 1_000_000 } else { delta.sum };
                let delta = Delta::from_weighted(
                    delta.count,
                    sum,
                    delta.durations(layout).chain(last_bucket),
                );
                tally.add(Arc::clone(&series), WindowEnd(end.0), &delta);
            }
        }
    }
    tally
}

pub(crate) fn in_regions(tally: &Tally, is_chosen: impl Fn(&str) -> bool) -> Tally {
    let mut chosen = Tally::default();
    for (series, end, delta) in tally.deltas().filter(|(series, ..)| is_chosen(&series.region)) {
        chosen.add(Arc::clone(series), end, delta);
    }
    chosen
}

/// Returns the pseudo span name for the series of a dependency.
pub(crate) fn call_name(span_name: &str, peer: &str) -> String {
    format!("{CALL_PREFIX}{span_name} to {peer}")
}

pub(super) fn series_of(tenant: &Tenant, group: &Group) -> Arc<Series> {
    let is_named = tenant.as_str() != CROWDED;
    let span_name = if is_named { group.span_name.as_str() } else { "" };
    let dimension =
        |name: &str| if is_named { group.dimensions.get(name).unwrap_or_default() } else { "" };
    let has_status = group.family.has_kind_and_status();
    Arc::new(Series {
        tenant: tenant.as_str().into(),
        service: group.service.clone(),
        span_name: match group.family {
            Family::Spans => span_name.into(),
            Family::Instances => {
                format!("{INSTANCE_PREFIX}{}", dimension("instance"))
            }
            Family::Dependencies => call_name(span_name, dimension("peer")),
            Family::Sum(_) | Family::Inbound => TOKENS_NAME.into(),
            Family::Model(_) => MODEL_NAME.into(),
            Family::Otlp => unreachable!("a tally has no OTLP deltas"),
            Family::Services | Family::Peers => unreachable!("the oracle counts no aggregates"),
        },
        kind: if has_status { group.kind.name() } else { "" }.into(),
        status: if has_status { group.status.name() } else { "" }.into(),
        region: group.external.get("region").unwrap_or_default().into(),
    })
}
