//! What a listing searches in a shard, and how that gets its labels.

use std::borrow::Cow;
use std::sync::Arc;

use tributary_model::{Family, Field, Labels, Naming, NativeHistogram, Tenant};
use tributary_selection::{ListingSubject, Matcher};

use crate::delete::TimeRange;
use crate::run::SeriesKind;

/// A request to list the label names, label values or series of one kind of data, such as span
/// metrics or stored series.
#[derive(Clone, Copy)]
pub struct ListingRequest<'a> {
    pub tenant: &'a Tenant,
    pub data: ListedData<'a>,
    /// The matchers that select groups or series. For span metrics, none of them may be on a
    /// derived label.
    pub matchers: &'a [&'a Matcher],
    /// The range that the client has asked for.
    pub range: TimeRange,
    pub subject: &'a ListingSubject,
    pub limit: usize,
    /// A text that identifies the selector in the cache of listings. It must differ whenever the
    /// naming, the derived labels or the matchers do.
    pub selector: &'a str,
}

impl ListingRequest<'_> {
    /// The key of the request in the cache of listings. It is equal for requests that differ at
    /// most in their range.
    pub(super) fn identity(&self) -> String {
        let ListingRequest { tenant, data, subject, limit, selector, .. } = self;
        format!("{tenant:?} {:?} {subject:?} {limit} {selector}", std::mem::discriminant(data))
    }
}

#[derive(Clone, Copy)]
pub enum ListedData<'a> {
    SpanMetrics {
        naming: &'a Naming,
        derived_labels: DerivedLabels<'a>,
    },
    /// The counters of OTLP's delta metrics. The label that names the part of a histogram can be
    /// matched, but is not listed.
    OtlpCounters,
    StoredSeries,
}

/// A function that returns the selected Prometheus series of a family's groups, each as the labels
/// that it adds to those of its group: `__name__` and `le`. An empty result means that the family
/// is not selected.
pub type DerivedLabels<'a> = &'a (dyn Fn(&Family) -> Arc<[Labels]> + Sync);

impl ListedData<'_> {
    pub(super) fn kind(self) -> SeriesKind {
        match self {
            ListedData::SpanMetrics { .. } | ListedData::OtlpCounters => SeriesKind::Groups,
            ListedData::StoredSeries => SeriesKind::Series,
        }
    }

    /// The label that a field of the index becomes if no other field conflicts with it.
    pub(super) fn label_for_field(self, field: &str) -> Option<Cow<'_, str>> {
        match self {
            ListedData::SpanMetrics { naming, .. } => match Field::from_name(field)? {
                Field::Family | Field::Label(_) => None,
                field => Some(naming.label(field).into()),
            },
            ListedData::OtlpCounters => match Field::from_name(field)? {
                Field::Label(name) => Some(name.into()),
                _ => None,
            },
            ListedData::StoredSeries => Some(field.into()),
        }
    }

    /// Whether a label may have the value of this field of a group.
    pub(super) fn may_hold(self, label: &str, field: Field<'_>) -> bool {
        match self {
            ListedData::SpanMetrics { naming, .. } => naming.carries(label, field),
            ListedData::OtlpCounters | ListedData::StoredSeries => field == Field::Label(label),
        }
    }

    /// Whether `label` is `job`, and the listed data is span metrics that derive it from other
    /// labels.
    pub(super) fn derives(self, label: &str) -> bool {
        matches!(self, ListedData::SpanMetrics { naming, .. } if naming.is_job(label))
    }

    pub(super) fn hides(self, label: &str) -> bool {
        matches!(self, ListedData::OtlpCounters) && label == NativeHistogram::PART_LABEL
    }
}
