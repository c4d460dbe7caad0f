//! The reasons for reading label sets, as the report of a query gives them.

use std::collections::BTreeSet;

use thiserror::Error;
use tracing::debug;

use crate::report::TARGET;

/// The number of services that a reason names.
const MAX_NAMED_SERVICES: usize = 3;
/// The length of each of these names, in characters.
const MAX_NAME_CHARS: usize = 40;

/// Why a request has to read label sets, and what the user can do about it. The guide on slow
/// queries quotes these texts.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(in crate::span_series) enum NeedsLabelSets {
    #[error("this metric has no aggregates: select fewer series, or use a recording rule")]
    NoAggregates,
    #[error(
        "the aggregates only serve `sum by` of `rate` or `increase` of one metric: put that sum \
         directly around the function, or select fewer services"
    )]
    OtherFunction,
    #[error(
        "the aggregates lack the label {0}: neither group nor filter by it, or select fewer \
         services; by operation over many days, use steps and ranges of whole days in UTC"
    )]
    Label(String),
    #[error(
        "the samples of each series are needed: use `sum by` of `rate` or `increase` with \
         `query.prometheus_semantics` off, or select fewer services"
    )]
    Samples,
    /// Operation sums are read too, for all other days.
    #[error(
        "operation sums do not serve the days inside which a range begins or ends, nor those that \
         have changed lately: if that is slow, let the steps end at midnight UTC"
    )]
    PartsOfDays,
    /// The aggregates are read too, for all other services and periods.
    #[error(
        "spans of {0} were deleted in or near this time range: if that makes it slow, leave out \
         these services or those hours"
    )]
    Deletes(String),
}

impl NeedsLabelSets {
    /// The reason that names the first few of these services, which may repeat. `None` if there are
    /// no services.
    pub(super) fn from_deletes<'a>(services: impl Iterator<Item = &'a String>) -> Option<Self> {
        let mut named = BTreeSet::new();
        let mut more = "";
        for service in services {
            if named.len() == MAX_NAMED_SERVICES && !named.contains(service) {
                more = " and others";
                break;
            }
            named.insert(service);
        }
        if named.is_empty() {
            return None;
        }
        let quoted = Vec::from_iter(named.iter().map(|name| format!("`{name:.MAX_NAME_CHARS$}`")));
        Some(NeedsLabelSets::Deletes(quoted.join(", ") + more))
    }

    /// Says in the report of the query that it reads label sets, and why.
    pub(in crate::span_series) fn report(&self) {
        let (source, label) = match self {
            NeedsLabelSets::Label(label) => ("label sets", Some(label.as_str())),
            NeedsLabelSets::Deletes(_) => ("aggregates and label sets", None),
            NeedsLabelSets::PartsOfDays => ("operation sums and label sets", None),
            NeedsLabelSets::NoAggregates
            | NeedsLabelSets::OtherFunction
            | NeedsLabelSets::Samples => ("label sets", None),
        };
        debug!(target: TARGET, source, reason = %self, label, "reading");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::span_series::scan;

    #[test]
    fn guide_quotes_each_reason() {
        let guide = include_str!("../../../../../docs/guides/slow-queries.md");
        let reasons = [
            NeedsLabelSets::NoAggregates,
            NeedsLabelSets::OtherFunction,
            NeedsLabelSets::Label("span_name".into()),
            NeedsLabelSets::Samples,
            NeedsLabelSets::PartsOfDays,
            NeedsLabelSets::Deletes("`cart`".into()),
        ];
        let texts = reasons.iter().map(ToString::to_string).chain([scan::REASON.into()]);
        for text in texts {
            assert!(guide.contains(&format!("| {text} |")), "{text}");
        }
    }
}
