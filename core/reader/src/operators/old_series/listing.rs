//! Lists old series. The index gives the values of one label without visiting any series, so whole
//! label sets are only listed where the conversion needs them.

use tributary_model::{JOB, Labels, METRIC_NAME};
use tributary_query::source::SourceError;
use tributary_selection::{Listing, ListingSubject};

use super::conversion::SPAN_NAME_LABELS;
use super::source::OldSource;
use crate::context::Context;
use crate::listing::ListRequest;
use crate::migration::service::Spelling;
use crate::migration::subject::{OldMetric, Subject};
use crate::operators::pushdown::deltas_and_stored;
use crate::selector::{LE, Selector};

pub(super) async fn read(
    source: &OldSource,
    context: Context<'_>,
    request: &ListRequest,
) -> Result<Listing, SourceError> {
    let conversion = &source.conversion;
    let mut listing = request.empty_listing();
    let service_label = conversion.subject.service_label(&conversion.selector.naming);
    // The selectors below have only the selected services, and the one name.
    let needs_series =
        conversion.matched_labels().any(|label| ![METRIC_NAME, service_label].contains(&label));
    let all_series = request.for_all(ListingSubject::Series);
    for metric in &source.metrics {
        let services = source.ends.iter().filter(|(_, end)| **end > request.range.from);
        let counters = source.counters(metric, services.map(|(service, _)| service), None);
        for (label, selector) in counters.selectors()? {
            let stored = Stored { source, metric, service_label: label, selector, context };
            if needs_series {
                stored.add_series(&all_series, &mut listing).await?;
            } else if request.subject == ListingSubject::Series {
                stored.add_series(request, &mut listing).await?;
            } else {
                for text in stored.texts(request).await? {
                    listing.add_text(&text);
                }
            }
        }
    }
    Ok(listing)
}

/// The stored series of one old metric that name their services by the same label.
struct Stored<'a> {
    source: &'a OldSource,
    metric: &'a OldMetric,
    service_label: &'static str,
    selector: Selector,
    context: Context<'a>,
}

impl Stored<'_> {
    /// The label names or the values of one label that the series have in the view.
    async fn texts(&self, request: &ListRequest) -> Result<Vec<String>, SourceError> {
        let conversion = &self.source.conversion;
        let naming = &conversion.selector.naming;
        let ListingSubject::Values(listed) = &request.subject else {
            let names = self.list(request).await?.into_texts();
            let pairs = names.iter().map(|name| (&**name, "1"));
            let renamed = conversion.renamed(self.metric, Labels::from_pairs(pairs));
            return Ok(renamed
                .iter()
                .flat_map(Labels::iter)
                .map(|(name, _)| name.into())
                .collect());
        };
        let mut stored_labels = vec![listed.as_str()];
        if conversion.subject == Subject::SpanMetrics {
            if *listed == naming.service {
                stored_labels = vec![self.service_label];
            } else if *listed == naming.span_name {
                stored_labels.extend(SPAN_NAME_LABELS.into_iter().filter(|label| label != listed));
            } else if SPAN_NAME_LABELS.contains(&&**listed)
                || (listed == self.service_label && listed != JOB)
            {
                stored_labels.clear();
            }
        }
        let mut texts = Vec::new();
        for label in stored_labels {
            let request = ListRequest { subject: ListingSubject::Values(label.into()), ..*request };
            for value in self.list(&request).await?.into_texts() {
                texts.push(match listed.as_str() {
                    METRIC_NAME => conversion.name().into(),
                    LE => conversion.le(self.metric, &value).unwrap_or(value),
                    _ if *listed == naming.service => {
                        Spelling { label: self.service_label, value }.name().into()
                    }
                    _ => value,
                });
            }
        }
        Ok(texts)
    }

    async fn add_series(
        &self,
        request: &ListRequest,
        listing: &mut Listing,
    ) -> Result<(), SourceError> {
        let source = self.source;
        let requested = source.conversion.selector.requested();
        for labels in self.list(request).await?.into_series() {
            let is_shown = source
                .service(&labels)
                .is_some_and(|service| source.ends[service] > request.range.from);
            if is_shown
                && let Some(labels) = source.conversion.labels(self.metric, labels)
                && requested.has_bucket(labels.get(LE).unwrap_or_default())
            {
                listing.add(&labels);
            }
            tokio::task::consume_budget().await;
        }
        Ok(())
    }

    async fn list(&self, request: &ListRequest) -> Result<Listing, SourceError> {
        deltas_and_stored(self.selector.clone()).list(self.context, request).await
    }
}
