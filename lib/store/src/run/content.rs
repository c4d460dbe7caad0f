//! What a run contains, and how that is divided by time.

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{GroupId, LayoutId};
use tributary_proto::link::Levels;
use tributary_time::{Millis, Timestamp};

use crate::family::{DAY, EIGHT_HOURS, HOUR, RetentionCutoffs, Tier, TimePartition};

/// The kind of data in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Content {
    /// Deltas of one bucket layout. If `tier` is `None`, they have expired, and only each group's
    /// sum over the month is left, which counters need.
    Deltas {
        kind: SeriesKind,
        layout: LayoutId,
        tier: Option<Tier>,
    },
    Samples,
    Exemplars,
    /// The labels of all groups or series that have data on a day, and their inverted index.
    Index(SeriesKind),
    /// The index for all days of a month, which serves long ranges. For aggregates it is a copy of
    /// the daily indexes, and for operation sums it replaces them.
    MonthIndex(SeriesKind),
    /// The sum of each aggregate over a day at full resolution, which also serves long ranges. It
    /// is a copy of what the day's runs have, and is valid until a later checkpoint adds to that
    /// day.
    DaySums(LayoutId),
    /// The daily sums of label sets without their churning labels, for one day or a whole month.
    OperationSums {
        layout: LayoutId,
        is_month: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SeriesKind {
    /// All groups but the aggregates.
    Groups = 1,
    /// Stored series.
    Series = 2,
    Aggregates = 3,
    /// The groups of [`Content::OperationSums`], which only compaction makes.
    Operations = 4,
}

/// One resolution of a run's data: the values themselves, or their sums by an interval. The
/// variants are in the order of their keys. Except for the last one, they get ever coarser.
///
/// Sums include deleted windows. So in a period with deletes, a group that has any is read from
/// them only for the opening sum of its counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stream {
    Values,
    FiveMinutes,
    Hours,
    Days,
    Months,
    /// The counts of aggregates by the minute, without sums of durations and without buckets
    /// (decision 0136). No other stream can be made from it.
    MinuteCounts,
}

const MINUTE: TimePartition = TimePartition::Part { length: Millis::MINUTE };
const FIVE_MINUTES: TimePartition = TimePartition::Part { length: Millis::from_mins(5) };
const TWO_HOURS: TimePartition = TimePartition::Part { length: Millis::from_hours(2) };

const DELTAS: u8 = 1;
const SAMPLES: u8 = 2;
const EXEMPLARS: u8 = 3;
const INDEX: u8 = 4;
const MONTH_INDEX: u8 = 5;
const DAY_SUMS: u8 = 6;
// These two tags and `SeriesKind::Operations` need format level 2.
const OPERATION_SUMS: u8 = 7;
const OPERATION_MONTH_INDEX: u8 = 8;
/// The tag that is written in place of a tier for deltas that have expired.
const EXPIRED: u8 = u8::MAX;

impl Content {
    /// The time partition that determines the period of a run with this content.
    pub(crate) fn period(self) -> TimePartition {
        match self {
            Content::Deltas { tier: Some(Tier::Raw), .. }
            | Content::Samples
            | Content::Exemplars => EIGHT_HOURS,
            Content::Deltas { tier: Some(Tier::Minutes), .. }
            | Content::Index(_)
            | Content::DaySums(_)
            | Content::OperationSums { is_month: false, .. } => DAY,
            Content::Deltas { .. } | Content::MonthIndex(_) | Content::OperationSums { .. } => {
                TimePartition::Month
            }
        }
    }

    /// The time partition that divides a stream into slices. Slices are short where queries read
    /// many series for a short time, as they do with aggregates and exemplars. Otherwise they are
    /// long, since each entry has a fixed cost. A slice is made of whole slices of the streams
    /// and tiers from which it is merged.
    pub(crate) fn slices(self, stream: Stream) -> TimePartition {
        use SeriesKind::{Aggregates, Groups};
        let Content::Deltas { kind, tier: Some(tier), .. } = self else {
            return if self == Content::Exemplars { HOUR } else { self.period() };
        };
        match (kind, tier, stream) {
            (Aggregates, Tier::Raw, Stream::Values) => HOUR,
            (Aggregates, Tier::Raw, Stream::FiveMinutes) => TWO_HOURS,
            (Aggregates, Tier::Minutes, Stream::Values | Stream::FiveMinutes) => EIGHT_HOURS,
            (Groups, Tier::Hours, Stream::Values) => DAY,
            _ => self.period(),
        }
    }

    /// The time up to which the periods of this content have expired. Deltas then move to a coarser
    /// tier, and all else is dropped.
    pub(crate) fn cutoff(self, cutoffs: RetentionCutoffs) -> Timestamp {
        match self {
            Content::Deltas { tier, .. } => {
                tier.map_or(Timestamp::MIN, |tier| cutoffs.for_tier(tier))
            }
            Content::DaySums(_) => cutoffs.for_tier(Tier::Raw),
            Content::Samples => cutoffs.samples,
            Content::Exemplars => cutoffs.exemplars,
            Content::Index(kind) | Content::MonthIndex(kind) => kind.expired_to(cutoffs),
            Content::OperationSums { .. } => SeriesKind::Operations.expired_to(cutoffs),
        }
    }

    pub(crate) fn is_index(self) -> bool {
        matches!(self, Content::Index(_) | Content::MonthIndex(_))
    }

    /// Whether this content is stored samples or their index.
    pub(crate) fn is_for_stored_series(self) -> bool {
        matches!(self, Content::Samples | Content::Index(SeriesKind::Series))
    }

    /// Whether runs with this content are redundant copies, which are kept beside the runs that
    /// they were made from.
    pub(crate) fn is_copy(self) -> bool {
        matches!(self, Content::MonthIndex(SeriesKind::Aggregates) | Content::DaySums(_))
    }

    /// Whether this content is operation sums or their index.
    pub(crate) fn is_for_operation_sums(self) -> bool {
        matches!(
            self,
            Content::OperationSums { .. }
                | Content::Index(SeriesKind::Operations)
                | Content::MonthIndex(SeriesKind::Operations)
        )
    }

    /// The layout of the deltas in this content. `None` if it has no deltas.
    pub(crate) fn layout(self) -> Option<LayoutId> {
        match self {
            Content::Deltas { layout, .. }
            | Content::DaySums(layout)
            | Content::OperationSums { layout, .. } => Some(layout),
            _ => None,
        }
    }

    /// The content of the daily sums that are made from this content. Only aggregates at full
    /// resolution have them.
    pub(crate) fn day_sums(self) -> Option<Content> {
        let Content::Deltas { kind: SeriesKind::Aggregates, layout, tier: Some(Tier::Raw) } = self
        else {
            return None;
        };
        Some(Content::DaySums(layout))
    }

    /// Whether these are deltas in wider windows than edges sent.
    pub(crate) fn is_downsampled(self) -> bool {
        matches!(self, Content::Deltas { tier, .. } if tier != Some(Tier::Raw))
    }

    pub(super) fn encode(self, w: &mut Writer) {
        match self {
            Content::Deltas { kind, layout, tier } => {
                w.raw(&[DELTAS, kind as u8, tier.map_or(EXPIRED, |tier| tier as u8)]);
                w.fixed(layout.0.to_le_bytes());
            }
            Content::Samples => w.u8(SAMPLES),
            Content::Exemplars => w.u8(EXEMPLARS),
            Content::Index(kind) => w.raw(&[INDEX, kind as u8]),
            Content::MonthIndex(SeriesKind::Operations) => w.u8(OPERATION_MONTH_INDEX),
            Content::MonthIndex(_) => w.u8(MONTH_INDEX),
            Content::OperationSums { layout, is_month } => {
                w.raw(&[OPERATION_SUMS, is_month.into()]);
                w.fixed(layout.0.to_le_bytes());
            }
            Content::DaySums(layout) => {
                w.u8(DAY_SUMS);
                w.fixed(layout.0.to_le_bytes());
            }
        }
    }

    pub(super) fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match r.u8()? {
            DELTAS => {
                let kind = SeriesKind::decode(r)?;
                let tier = match r.u8()? {
                    EXPIRED => None,
                    tag => Some(Tier::from_tag(tag).ok_or(DecodeError::Bad("run: tier"))?),
                };
                Content::Deltas { kind, tier, layout: LayoutId(u64::from_le_bytes(r.fixed()?)) }
            }
            SAMPLES => Content::Samples,
            EXEMPLARS => Content::Exemplars,
            INDEX => Content::Index(SeriesKind::decode(r)?),
            MONTH_INDEX => Content::MonthIndex(SeriesKind::Aggregates),
            OPERATION_MONTH_INDEX => Content::MonthIndex(SeriesKind::Operations),
            OPERATION_SUMS => Content::OperationSums {
                is_month: r.u8()? > 0,
                layout: LayoutId(u64::from_le_bytes(r.fixed()?)),
            },
            DAY_SUMS => Content::DaySums(LayoutId(u64::from_le_bytes(r.fixed()?))),
            _ => return Err(DecodeError::Bad("run: content")),
        })
    }
}

impl SeriesKind {
    /// The kinds of series that a shard receives, and that checkpoints write. Only compaction makes
    /// the remaining kind, the operation sums.
    pub(crate) const RECEIVED: [SeriesKind; 3] =
        [SeriesKind::Groups, SeriesKind::Series, SeriesKind::Aggregates];

    /// The bit that is set in the id of an operation sum, which otherwise is the id of its labels.
    /// No family's ids have this bit.
    pub(crate) const OPERATION_BIT: u128 = 1 << 127;

    pub(crate) fn for_group(id: GroupId) -> Self {
        if id.0 & Self::OPERATION_BIT != 0 {
            SeriesKind::Operations
        } else if id.is_aggregate() {
            SeriesKind::Aggregates
        } else {
            SeriesKind::Groups
        }
    }

    /// The time up to which the data of this kind has expired.
    pub(crate) fn expired_to(self, cutoffs: RetentionCutoffs) -> Timestamp {
        match self {
            SeriesKind::Groups | SeriesKind::Aggregates | SeriesKind::Operations => cutoffs.hours,
            SeriesKind::Series => cutoffs.samples,
        }
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let tag = r.u8()?;
        let mut kinds = SeriesKind::RECEIVED.into_iter().chain([SeriesKind::Operations]);
        kinds.find(|kind| *kind as u8 == tag).ok_or(DecodeError::Bad("run: kind"))
    }
}

impl Stream {
    /// All streams in the order of their keys.
    pub(crate) const ALL: [Stream; 6] = [
        Stream::Values,
        Stream::FiveMinutes,
        Stream::Hours,
        Stream::Days,
        Stream::Months,
        Stream::MinuteCounts,
    ];
    /// All streams in the order of their intervals.
    pub(crate) const FROM_FINE_TO_COARSE: [Stream; 6] = [
        Stream::Values,
        Stream::MinuteCounts,
        Stream::FiveMinutes,
        Stream::Hours,
        Stream::Days,
        Stream::Months,
    ];
    /// The streams that have all values of a delta, from the finest to the coarsest.
    pub(crate) const COMPLETE: [Stream; 5] =
        [Stream::Values, Stream::FiveMinutes, Stream::Hours, Stream::Days, Stream::Months];

    /// The streams that may be written at a format level, in the order of their keys.
    pub(crate) fn writable_at(level: u32) -> &'static [Stream] {
        if level >= Levels::MINUTE_COUNTS { &Stream::ALL } else { &Stream::COMPLETE }
    }

    /// The interval over which this stream adds up windows, such as an hour. `None` for the stream
    /// of values, which has no sums.
    pub(crate) fn interval(self) -> Option<TimePartition> {
        match self {
            Stream::Values => None,
            Stream::MinuteCounts => Some(MINUTE),
            Stream::FiveMinutes => Some(FIVE_MINUTES),
            Stream::Hours => Some(HOUR),
            Stream::Days => Some(DAY),
            Stream::Months => Some(TimePartition::Month),
        }
    }
}
