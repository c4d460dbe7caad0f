//! The leaf that reads the series of an old system, up to the cutover of each service. They may be
//! stored under any of the usual names, and get the name, the unit and the labels of the view.

pub(crate) mod buckets;
pub(crate) mod conversion;
mod listing;
pub(crate) mod rates;
pub(crate) mod samples;
pub(crate) mod source;

use std::fmt;

use async_trait::async_trait;
use tributary_model::rfc3339;
use tributary_query::source::{Series, SourceError};
use tributary_selection::Listing;
use tributary_store::TimeRange;
use tributary_time::Timestamp;

use self::source::OldSource;
use super::operator::Operator;
use crate::context::Context;
use crate::listing::ListRequest;

/// The most services whose cutovers a plan shows.
const MAX_NAMED_SERVICES: usize = 3;

pub(crate) struct OldSeries(pub(crate) OldSource);

#[async_trait]
impl Operator for OldSeries {
    fn children(&self) -> Vec<&dyn Operator> {
        Vec::new()
    }

    async fn samples(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Series>, SourceError> {
        samples::read(&self.0, context, range).await
    }

    async fn list(
        &self,
        context: Context<'_>,
        request: &ListRequest,
    ) -> Result<Listing, SourceError> {
        listing::read(&self.0, context, request).await
    }
}

impl fmt::Display for OldSeries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let OldSource { metrics, ends, .. } = &self.0;
        if metrics.is_empty() || ends.is_empty() {
            return f.write_str("old series: none in this time range");
        }
        let names: Vec<_> = metrics.iter().map(|metric| &*metric.name).collect();
        write!(f, "old series: {}", names.join(" or "))?;
        for (index, (service, end)) in ends.iter().enumerate().take(MAX_NAMED_SERVICES) {
            write!(f, "{} {service}", if index == 0 { " of" } else { "," })?;
            if *end < Timestamp::MAX {
                write!(f, " until {}", rfc3339::format(*end))?;
            } else {
                f.write_str(" (no cutover yet)")?;
            }
        }
        match ends.len().saturating_sub(MAX_NAMED_SERVICES) {
            0 => Ok(()),
            others => write!(f, ", and {others} more"),
        }
    }
}
