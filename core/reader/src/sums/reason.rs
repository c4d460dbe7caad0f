//! The reasons why a query reads label sets instead of aggregates. They appear in the query's
//! report.

use std::collections::BTreeSet;

use thiserror::Error;
use tracing::debug;
use tributary_query::report::TARGET;

/// The maximum number of services that a reason names.
const MAX_NAMED_SERVICES: usize = 3;
/// The length to which a service name in a reason is truncated, in characters.
const MAX_NAME_CHARS: usize = 40;

/// Why a request has to read label sets, and what the user can do about it. The guide on slow
/// queries quotes these texts.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum NeedsLabelSets {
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
    /// Label sets are read only for some days, and operation sums for all others.
    #[error(
        "operation sums do not serve the days inside which a range begins or ends, nor those that \
         have changed lately: if that is slow, let the steps end at midnight UTC"
    )]
    PartsOfDays,
    /// Label sets are read only where spans were deleted, and aggregates for all other services and
    /// periods.
    #[error(
        "spans of {0} were deleted in or near this time range: if that makes it slow, leave out \
         these services or those hours"
    )]
    Deletes(String),
}

impl NeedsLabelSets {
    /// Returns the reason for deletes, which names the first few distinct services. Returns `None`
    /// if there are no services.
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
        let quoted: Vec<_> =
            named.iter().map(|name| format!("`{name:.MAX_NAME_CHARS$}`")).collect();
        Some(NeedsLabelSets::Deletes(quoted.join(", ") + more))
    }

    /// Records in the query's report that it reads label sets, and why.
    pub(crate) fn report(&self) {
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
    use crate::operators::beside_stored;

    #[test]
    fn guide_quotes_each_reason() {
        let guide = include_str!("../../../../docs/guides/slow-queries.md");
        let reasons = [
            NeedsLabelSets::NoAggregates,
            NeedsLabelSets::OtherFunction,
            NeedsLabelSets::Label("span_name".into()),
            NeedsLabelSets::Samples,
            NeedsLabelSets::PartsOfDays,
            NeedsLabelSets::Deletes("`cart`".into()),
        ];
        let texts = reasons.iter().map(ToString::to_string).chain([beside_stored::REASON.into()]);
        for text in texts {
            assert!(guide.contains(&format!("| {text} |")), "{text}");
        }
    }
}
