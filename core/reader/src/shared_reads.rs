//! The reads that several scans of a query share, and which scans each of them can serve.
//!
//! A shared read adds up deltas by more labels than some of its scans keep, and keeps the sums as
//! integers. Each scan adds up those that it selects, so its result equals that of a read of its own
//! to the last bit.
//!
//! * The two sides of an error ratio differ only in a matcher on the status. They share the sums by
//!   status.
//! * The rules of an SLO ask for the calls, the spans that were seen and the slow share of the same
//!   requests, in three or four ranges each. They share the histograms of all ranges (decision 0128).

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tributary_model::{Family, METRIC_NAME, Metric, Tenant};
use tributary_query::source::{Aggregation, Computation, Output, ScanRequest};
use tributary_selection::Matcher;
use tributary_time::Millis;

use crate::selector::{LE, Selector};
use crate::span_source::{AggregateRequest, SampleFunction};
use crate::sums::request::Content;
use crate::sums::shared::SharedSums;

#[derive(Default)]
pub(crate) struct SharedReads {
    reads: Mutex<Vec<Arc<SharedRead>>>,
    /// Whether a scan fails if its shared read is too large. Otherwise it is read alone, and so are
    /// all other scans of that read.
    pub(crate) are_required: bool,
}

pub(crate) struct SharedRead {
    tenant: Tenant,
    /// The matchers that all its scans have. For [`Content::Histograms`], they name no metric.
    pub(crate) matchers: Vec<Matcher>,
    /// A `sum by` of all labels that its scans need, over the longest range.
    pub(crate) computation: Computation,
    /// The other ranges, in descending order.
    pub(crate) shorter_ranges: Vec<Millis>,
    pub(crate) content: Content,
    /// The first scan reads the sums. They are `None` if each scan has to be read alone.
    pub(crate) sums: OnceCell<Option<SharedSums>>,
}

/// The part of a shared read that one scan takes.
pub(crate) struct Share {
    pub(crate) read: Arc<SharedRead>,
    /// The scan's further matchers, which are all on labels that the shared sums have.
    pub(crate) filters: Vec<Matcher>,
    /// The index of the scan's range among those of the read, beginning with the longest.
    pub(crate) range: usize,
}

impl SharedReads {
    /// Returns a list with the same reads. Those that are added to one list stay out of the other.
    pub(crate) fn copy(&self) -> Self {
        SharedReads { reads: Mutex::new(self.reads.lock().clone()), are_required: false }
    }

    /// Lets the scans share a read that differ only in matchers on the label `status`. One of them
    /// has to have none, so that nothing is read that no scan needs.
    pub(crate) fn add_ratios(&self, scans: &[ScanRequest], status: &str) {
        for whole in scans {
            let computation = &whole.computation;
            let Some(labels) = computation.summed_by() else { continue };
            let is_part = |scan: &ScanRequest| {
                let filters = further_matchers(&scan.matchers, &whole.matchers).unwrap_or_default();
                (&scan.tenant, &scan.computation) == (&whole.tenant, computation)
                    && !filters.is_empty()
                    && filters.iter().all(|filter| filter.name() == status)
            };
            let is_plain = SampleFunction::is_rate(computation)
                && computation.options.output == Output::Values;
            if is_plain && scans.iter().any(is_part) {
                let by_status = labels.iter().map(String::as_str).chain([status]);
                let aggregation = Some(Aggregation::sum_by(by_status));
                self.reads.lock().push(Arc::new(SharedRead {
                    tenant: whole.tenant.clone(),
                    matchers: whole.matchers.clone(),
                    computation: Computation { aggregation, ..computation.clone() },
                    shorter_ranges: Vec::new(),
                    content: Content::Values,
                    sums: OnceCell::new(),
                }));
            }
        }
    }

    /// See [`QueryReads::share_ranges`](crate::QueryReads::share_ranges).
    pub(crate) fn add_ranges(&self, request: AggregateRequest, mut ranges: Vec<Millis>) {
        ranges.sort_unstable_by(|a, b| b.cmp(a));
        ranges.dedup();
        let Some((&range, shorter_ranges)) = ranges.split_first() else { return };
        let request = AggregateRequest { function: SampleFunction::Increase { range }, ..request };
        self.reads.lock().push(Arc::new(SharedRead {
            computation: request.computation(),
            tenant: request.tenant,
            matchers: request.matchers,
            shorter_ranges: shorter_ranges.to_vec(),
            content: Content::Histograms,
            sums: OnceCell::new(),
        }));
    }

    /// Returns the share of a scan, if a shared read has all that it needs.
    pub(crate) fn find(
        &self,
        tenant: &Tenant,
        selector: &Selector,
        computation: &Computation,
    ) -> Option<Share> {
        let reads = self.reads.lock();
        reads.iter().filter(|read| read.tenant == *tenant).find_map(|read| {
            let mut ranges = [&read.computation.range].into_iter().chain(&read.shorter_ranges);
            let range = ranges.position(|range| *range == computation.range)?;
            let filters = read.filters(selector, computation)?;
            Some(Share { read: Arc::clone(read), filters, range })
        })
    }
}

impl SharedRead {
    /// The matchers by which a scan selects some of the shared sums. `None` if it needs anything
    /// else.
    fn filters(&self, selector: &Selector, scan: &Computation) -> Option<Vec<Matcher>> {
        let own = &self.computation;
        let is_at_same_times =
            (scan.steps.start, scan.steps.last(), scan.steps.count(), scan.offset)
                == (own.steps.start, own.steps.last(), own.steps.count(), own.offset)
                && scan.options.only_complete == own.options.only_complete
                && scan.options.held_at == own.options.held_at
                && scan.options.keeps_silent_series == own.options.keeps_silent_series;
        let (family, metric) = selector.span_metric()?;
        let has_content = match (self.content, metric, scan.options.output) {
            (
                Content::Values,
                Metric::Calls | Metric::Count | Metric::Seen | Metric::Sum,
                output,
            ) => output == Output::Values && scan.function == own.function,
            (Content::Histograms, Metric::Calls | Metric::Seen, Output::Values)
            | (Content::Histograms, Metric::Buckets, Output::Statistic(_)) => {
                *family == Family::Spans
            }
            _ => false,
        };
        if !is_at_same_times || !has_content || !SampleFunction::is_rate(scan) {
            return None;
        }
        let mut filters = further_matchers(&selector.matchers, &self.matchers)?;
        if self.content == Content::Histograms {
            filters.remove(filters.iter().position(|filter| filter.name() == METRIC_NAME)?);
        }
        let labels = own.summed_by()?;
        let has_label = |name: &str| labels.iter().any(|label| label == name);
        let has_all_labels = filters.iter().all(|filter| has_label(filter.name()))
            && scan.summed_by()?.iter().all(|label| label == LE || has_label(label));
        has_all_labels.then_some(filters)
    }
}

/// The matchers of `all` that are not among `common`. `None` unless it has all of those.
fn further_matchers(all: &[Matcher], common: &[Matcher]) -> Option<Vec<Matcher>> {
    let mut further: Vec<_> = all.iter().collect();
    for matcher in common {
        further.remove(further.iter().position(|other| *other == matcher)?);
    }
    Some(further.into_iter().cloned().collect())
}
