//! Lists label names, label values and series from the index of the shards (decision 0076). Other
//! nodes send only what is distinct among their shards.

use std::sync::LazyLock;

use futures::future::try_join;
use tributary_model::codec::Writer;
use tributary_model::{Family, Labels, METRIC_NAME, Metadata, NativeHistogram, SampleExemplar};
use tributary_selection::{Listing, ListingSubject, MatchOp, Matcher};
use tributary_store::{ListedData, ListingRequest, TimeRange, View, list};

use super::nodes::Wanted;
use super::reading::{ReadRequest, Reading};
use super::requested_series::RequestedSeries;
use super::service_graph::LE;
use super::shard_reader::delta_range;
use super::{SpanSeries, store_error};
use crate::source::{LabelsRequest, ListedLabels, Selection, SourceError};

/// A histogram is listed once, by its count.
static IS_LISTED_PART: LazyLock<Matcher> = LazyLock::new(|| {
    let whole_or_count = format!("|{}", NativeHistogram::COUNT_PART);
    Matcher::new(NativeHistogram::PART_LABEL, MatchOp::Regex, whole_or_count)
        .expect("the pattern is valid")
});

/// The listing of some shards.
#[derive(Debug, PartialEq)]
pub(super) struct PartOfListing {
    pub(super) listing: Listing,
    /// Whether any of it comes from deltas. Only a core of release 0.1.0 needs to know.
    pub(super) has_span_metrics: bool,
}

impl SpanSeries {
    /// Lists all shards, without the series of the service graph.
    pub(super) async fn list(&self, request: &LabelsRequest) -> Result<ListedLabels, SourceError> {
        let LabelsRequest { selection, subject, limit } = request;
        let shards = self.open_shards(selection, Wanted::Anything).await?;
        let lists_bounds = match subject {
            ListingSubject::Names => false,
            ListingSubject::Values(label) => label == LE,
            ListingSubject::Series => true,
        };
        let reading = if lists_bounds || selection.matchers.iter().any(|one| one.name() == LE) {
            self.reading(&shards, &selection.tenant, shards.complete_to)
        } else {
            self.reading_without_bounds(shards.complete_to)
        };
        let read = ReadRequest { selection: selection.clone(), reading };
        let (mut all, others) = try_join(
            listing_in(&shards.views, &read, subject, *limit),
            self.listings_of_others(&shards.parts, read.clone(), subject, *limit),
        )
        .await?;
        for other in others {
            all.listing.merge(other.listing);
        }
        Ok(ListedLabels { listing: all.listing, warnings: shards.warnings })
    }
}

/// Lists the shards of this node.
pub(super) async fn listing_in(
    views: &[View],
    ReadRequest { selection, reading }: &ReadRequest,
    subject: &ListingSubject,
    limit: usize,
) -> Result<PartOfListing, SourceError> {
    let tenant = &selection.tenant;
    let range = TimeRange { from: selection.start, to: selection.end };
    let requested = RequestedSeries::of(&selection.matchers, &reading.naming);
    let selector = &selector_key(selection, reading);
    let request =
        |data, matchers| ListingRequest { tenant, data, matchers, range, subject, limit, selector };
    let mut listing = Listing::new(subject.clone(), limit);

    let derived_labels = |family: &Family| {
        let series = requested.series(family, reading);
        series.iter().map(|series| series.labels(&Labels::default())).collect()
    };
    let span_metrics =
        ListedData::SpanMetrics { naming: &reading.naming, derived_labels: &derived_labels };
    let mut of_counters = requested.series_matchers();
    of_counters.push(&IS_LISTED_PART);
    let mut of_deltas = Vec::new();
    // OTLP metrics must leave the built-in names to the spans.
    if !requested.names_built_in_metric() {
        of_deltas.push((ListedData::OtlpCounters, &of_counters[..]));
    }
    if requested.any_span_metric() {
        of_deltas.push((span_metrics, requested.group_matchers()));
    }
    let with_delta_range = |view| (view, delta_range(view, selection, reading));
    let shards = Vec::from_iter(views.iter().map(with_delta_range));
    for (data, matchers) in of_deltas {
        listing.merge(list(&shards, request(data, matchers)).await.map_err(store_error)?);
    }
    let has_span_metrics = !listing.is_empty();

    let not_hidden = not_hidden(&requested);
    let mut of_stored = requested.series_matchers();
    of_stored.extend(&not_hidden);
    let of_stored = request(ListedData::StoredSeries, &of_stored);
    let shards = Vec::from_iter(views.iter().map(|view| (view, range)));
    listing.merge(list(&shards, of_stored).await.map_err(store_error)?);
    Ok(PartOfListing { listing, has_span_metrics })
}

/// A text that differs for any two selections that list other series.
fn selector_key(selection: &Selection, reading: &Reading) -> String {
    let mut w = Writer::new();
    reading.naming.encode(&mut w);
    w.u8(reading.naming.has_job.into());
    w.varint_u64(reading.bounds_ns.len() as u64);
    reading.bounds_ns.iter().for_each(|bound_ns| w.varint_u64(*bound_ns));
    for matcher in &selection.matchers {
        w.str(matcher.name());
        w.u8(matcher.op() as u8);
        w.str(matcher.value());
    }
    w.into_bytes().into_iter().map(char::from).collect()
}

/// Whether some shards have stored samples of a metric on the days of a selection. The shards keep
/// the answer as they keep any listing, so asking again searches only what is new in their indexes.
pub(super) async fn has_stored_metric(
    views: &[View],
    selection: &Selection,
    name: &str,
) -> Result<bool, SourceError> {
    let range = TimeRange { from: selection.start, to: selection.end };
    let has_name = Matcher::new(METRIC_NAME, MatchOp::Equal, name).expect("it is no pattern");
    let request = ListingRequest {
        tenant: &selection.tenant,
        data: ListedData::StoredSeries,
        matchers: &[&has_name],
        range,
        subject: &ListingSubject::Values(METRIC_NAME.into()),
        limit: 1,
        selector: name,
    };
    let shards = Vec::from_iter(views.iter().map(|view| (view, range)));
    Ok(!list(&shards, request).await.map_err(store_error)?.is_empty())
}

/// Matchers that leave out the stored series of exemplars, and those of metadata unless they are
/// requested by name.
fn not_hidden(requested: &RequestedSeries<'_>) -> Vec<Matcher> {
    let metadata = (!requested.is_metadata()).then_some((METRIC_NAME, Metadata::SERIES));
    let unequal = |(name, value): (&str, &str)| {
        Matcher::new(name, MatchOp::NotEqual, value).expect("it is no pattern")
    };
    [SampleExemplar::LABEL].into_iter().chain(metadata).map(unequal).collect()
}
