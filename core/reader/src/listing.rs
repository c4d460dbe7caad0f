//! Lists label names, label values and series from the indexes of the shards (decision 0076). Each
//! core removes duplicates among its shards before it responds.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use futures::future::{try_join, try_join_all};
use tributary_model::codec::Writer;
use tributary_model::{
    Family, Labels, METRIC_NAME, Metadata, NativeHistogram, SampleExemplar, Tenant,
};
use tributary_query::source::{Selection, SourceError};
use tributary_selection::{Listing, ListingSubject, MatchOp, Matcher};
use tributary_store::{ListedData, ListingRequest, TimeRange, View, list};

use crate::limits::store_error;
use crate::messages::listing::{self as messages, PartOfListing};
use crate::reading::{ReadRequest, Reading, Sources};
use crate::selector::LE;
use crate::selector::requested_series::{RequestedSeries, names_metadata};
use crate::series::shard_reader::delta_range;
use crate::shards::shard_set::ShardSet;

/// The matcher that lists each OTLP histogram only once, by the part that holds its count. It also
/// matches counters, which have no parts.
static IS_LISTED_PART: LazyLock<Matcher> = LazyLock::new(|| {
    let whole_or_count = format!("|{}", NativeHistogram::COUNT_PART);
    Matcher::new(NativeHistogram::PART_LABEL, MatchOp::Regex, whole_or_count)
        .expect("the pattern is valid")
});

/// A request to list the label names, the label values or the label sets of the selected series.
#[derive(Clone, Debug)]
pub(crate) struct ListRequest {
    /// The time range. The index is by day, so the listing includes all matching series of the days
    /// that the range overlaps.
    pub(crate) range: TimeRange,
    pub(crate) subject: ListingSubject,
    pub(crate) limit: usize,
}

impl ListRequest {
    pub(crate) fn empty_listing(&self) -> Listing {
        Listing::new(self.subject.clone(), self.limit)
    }

    /// Returns a request for another subject in the same time range, without a limit.
    pub(crate) fn for_all(&self, subject: ListingSubject) -> Self {
        ListRequest { range: self.range, subject, limit: usize::MAX }
    }
}

/// Reads a listing from the shards of all cores.
pub(crate) async fn read_listing(
    shards: &ShardSet,
    selection: Selection,
    request: &ListRequest,
) -> Result<Listing, SourceError> {
    let ListRequest { subject, limit, .. } = request;
    let lists_bounds = match subject {
        ListingSubject::Names => false,
        ListingSubject::Values(label) => label == LE,
        ListingSubject::Series => true,
    };
    let mut reading = shards.reading.clone();
    if !lists_bounds && !selection.matchers.iter().any(|matcher| matcher.name() == LE) {
        reading.bounds_ns = Default::default();
    }
    let read = ReadRequest { selection, reading };
    let memory = &shards.limits.memory;
    let remote = shards.ask(
        || messages::write_labels_request(read.clone(), subject, *limit),
        |answer| messages::read_listing(answer, request.empty_listing(), memory),
    );
    let (own, remote) = try_join(listing_in(&shards.views, &read, subject, *limit), remote).await?;
    let mut all = own.listing;
    for part in remote {
        all.merge(part.listing);
    }
    Ok(all)
}

/// Reads a listing from some shards of this core.
pub(crate) async fn listing_in(
    views: &[View],
    ReadRequest { selection, reading }: &ReadRequest,
    subject: &ListingSubject,
    limit: usize,
) -> Result<PartOfListing, SourceError> {
    let tenant = &selection.tenant;
    let range = TimeRange { from: selection.start, to: selection.end };
    let requested = RequestedSeries::new(&selection.matchers, &reading.naming);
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
    let mut counter_matchers = requested.series_matchers();
    counter_matchers.push(&IS_LISTED_PART);
    let mut deltas = Vec::new();
    let Sources { span_metrics: lists_spans, otlp_deltas, stored } = reading.sources;
    // The names of the built-in span metrics are reserved, so no OTLP metric is listed under one.
    if otlp_deltas && !(lists_spans && requested.built_in_name().is_some()) {
        deltas.push((ListedData::OtlpCounters, &counter_matchers[..]));
    }
    if lists_spans && requested.any_span_metric() {
        deltas.push((span_metrics, requested.group_matchers()));
    }
    for (data, matchers) in deltas {
        let shards: Vec<_> =
            views.iter().map(|view| (view, delta_range(view, selection, reading))).collect();
        listing.merge(list(&shards, request(data, matchers)).await.map_err(store_error)?);
    }
    let has_span_metrics = !listing.is_empty();

    if stored {
        let not_hidden = not_hidden(&selection.matchers);
        let mut matchers = requested.series_matchers();
        matchers.extend(&not_hidden);
        let shards: Vec<_> = views.iter().map(|view| (view, range)).collect();
        let request = request(ListedData::StoredSeries, &matchers);
        listing.merge(list(&shards, request).await.map_err(store_error)?);
    }
    Ok(PartOfListing { listing, has_span_metrics })
}

/// The names of the dimensions and the external labels that a tenant has in these shards.
pub(crate) async fn fields_in(
    views: &[View],
    tenant: &Tenant,
) -> Result<BTreeSet<String>, SourceError> {
    let by_shard = try_join_all(views.iter().map(|view| view.label_fields(tenant))).await;
    Ok(by_shard.map_err(store_error)?.into_iter().flatten().collect())
}

/// Returns the key under which the shards cache a listing. Two selections that can list different
/// series have different keys.
fn selector_key(selection: &Selection, reading: &Reading) -> String {
    let mut w = Writer::new();
    reading.naming.encode(&mut w);
    w.u8(reading.naming.has_job.into());
    w.varint_u64(reading.bounds_ns.len() as u64);
    for bound_ns in reading.bounds_ns.iter() {
        w.varint_u64(*bound_ns);
    }
    for matcher in &selection.matchers {
        w.str(matcher.name());
        w.u8(matcher.op() as u8);
        w.str(matcher.value());
    }
    w.into_bytes().into_iter().map(char::from).collect()
}

/// Returns matchers that exclude the internal series which hold exemplars, and those which hold
/// metadata unless they are requested by name.
fn not_hidden(matchers: &[Matcher]) -> Vec<Matcher> {
    let not_equal = |name: &str, value: &str| {
        Matcher::new(name, MatchOp::NotEqual, value).expect("only a pattern can be invalid")
    };
    let (label, value) = SampleExemplar::LABEL;
    let mut exclusions = vec![not_equal(label, value)];
    if !names_metadata(matchers) {
        exclusions.push(not_equal(METRIC_NAME, Metadata::SERIES));
    }
    exclusions
}
