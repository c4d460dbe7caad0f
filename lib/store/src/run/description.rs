//! The description of a run.

use tributary_disk::{ColumnFamilyId, KeyRange};
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_time::{Millis, Timestamp};

use super::content::{Content, SeriesKind, Stream};
use crate::delete::TimeRange;
use crate::family::blocks::Encoding;
use crate::family::{self, Day, KeyWriter, RetentionCutoffs, Tier, read_time};

/// The description of a run: an immutable, sorted set of rows with one content of one tenant in one
/// period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) number: u64,
    pub(crate) content: Content,
    /// The start of the run's period.
    pub(crate) start: Timestamp,
    /// The last checkpoint from which the run has data. If two runs have a sample for the same
    /// time, that of the earlier one counts.
    pub(crate) last_checkpoint: u64,
    /// The last checkpoint whose deletes have been applied to the run. Those of all earlier
    /// checkpoints have been applied too.
    pub(crate) version: u64,
    /// The number of times that the run's data has been merged, or [`FINAL_LEVEL`].
    pub(crate) level: u8,
    /// A lower bound of the times of all windows and samples in the run.
    pub(crate) first_time: Timestamp,
    /// An upper bound of the times of all windows and samples in the run.
    pub(crate) last_time: Timestamp,
    /// A lower bound of the ids of all entries.
    pub(crate) first_id: u128,
    /// An upper bound of the ids of all entries.
    pub(crate) last_id: u128,
    /// The number of entries in the stream of values. For an index, the number of series.
    pub(crate) entries: u64,
    /// The size of the largest entry in any stream, in bytes.
    pub(crate) largest_entry: u64,
    /// The size of each stream, before RocksDB compresses it.
    pub(crate) stream_bytes: [u64; Stream::ALL.len()],
    /// Whether an index may have groups of OTLP delta metrics. Every selector searches for them,
    /// and most tenants have none.
    pub(crate) has_otlp_counters: bool,
}

/// The location of a run's rows: the number with which their keys begin, and their column family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunRows {
    pub(crate) number: u64,
    pub(crate) is_archived: bool,
}

/// The level of a run that was written after its period had ended.
pub(crate) const FINAL_LEVEL: u8 = u8::MAX;

/// The flags in the encoding of a description. The second one needs format level 3, and says that
/// the size of that stream follows.
const HAS_OTLP_COUNTERS: u8 = 1;
const HAS_MINUTE_COUNTS: u8 = 2;

/// The mean number of windows per label set and hour that a run needs in order to get daily sums. A
/// sum takes as much space as about six windows with one span.
const WINDOWS_FOR_DAYS: u64 = 16;
/// The mean number of windows per label set and hour that a run needs in order to get hourly sums.
const WINDOWS_FOR_HOURS: u64 = 48;
/// The mean number of windows per label set and hour that a run needs in order to get five-minute
/// sums.
const WINDOWS_FOR_FIVE_MINUTES: u64 = 192;

impl Run {
    /// Describes a new run that has no data yet.
    pub(crate) fn new(number: u64, content: Content, start: Timestamp, checkpoint: u64) -> Self {
        Run {
            number,
            content,
            start,
            last_checkpoint: checkpoint,
            version: checkpoint,
            level: 0,
            first_time: Timestamp::MAX,
            last_time: Timestamp::MIN,
            first_id: u128::MAX,
            last_id: 0,
            entries: 0,
            largest_entry: 0,
            stream_bytes: Default::default(),
            has_otlp_counters: false,
        }
    }

    /// The location of the run's rows. They are in the archive column family if the run will stay
    /// for days.
    pub(crate) fn rows(&self) -> RunRows {
        let is_archived = self.level == FINAL_LEVEL || self.content.is_downsampled();
        RunRows { number: self.number, is_archived }
    }

    pub(crate) fn encoding(&self) -> Encoding {
        if self.rows().is_archived { Encoding::Small } else { Encoding::Fast }
    }

    pub(crate) fn period(&self) -> TimeRange {
        TimeRange { from: self.start, to: self.content.period().end(self.start) }
    }

    /// The day on which the run's period begins.
    pub(crate) fn day(&self) -> Day {
        Day::containing(self.start.saturating_add(Millis::ONE))
    }

    /// The part of the run's period in which it has data.
    pub(crate) fn extent(&self) -> TimeRange {
        TimeRange { from: self.first_time.saturating_sub(Millis::ONE), to: self.last_time }
    }

    pub(crate) fn include_times(&mut self, first_time: Timestamp, last_time: Timestamp) {
        self.first_time = self.first_time.min(first_time);
        self.last_time = self.last_time.max(last_time);
    }

    /// Whether any of `ids`, which must ascend, lies between the run's first and last id.
    pub(crate) fn may_have<T>(&self, ids: &[T], to_id: impl Fn(&T) -> u128) -> bool {
        let first = ids.get(ids.partition_point(|id| to_id(id) < self.first_id));
        first.is_some_and(|id| to_id(id) <= self.last_id)
    }

    /// Whether this run of daily sums is still valid: it has not expired, and none of the day's
    /// `runs` has newer data.
    pub(crate) fn is_sum_of(&self, runs: &[Run], cutoffs: RetentionCutoffs) -> bool {
        self.start >= self.content.cutoff(cutoffs)
            && runs.iter().all(|run| run.last_checkpoint <= self.last_checkpoint)
    }

    pub(crate) fn is_expired(&self, cutoffs: RetentionCutoffs) -> bool {
        self.period().to <= self.content.cutoff(cutoffs)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.stream_bytes.iter().sum()
    }

    pub(crate) fn has(&self, stream: Stream) -> bool {
        self.stream_bytes[stream as usize] > 0
    }

    /// The run's streams that have all values of a delta, the finest first.
    pub(crate) fn complete_streams(&self) -> impl DoubleEndedIterator<Item = Stream> + Clone {
        Stream::COMPLETE.into_iter().filter(|stream| self.has(*stream))
    }

    /// The stream of this run from which a merge makes the stream `output`: the same one, or else
    /// the next finer one.
    pub(crate) fn source_of(&self, output: Stream) -> Option<Stream> {
        if output == Stream::MinuteCounts {
            return [output, Stream::Values].into_iter().find(|stream| self.has(*stream));
        }
        self.complete_streams().rfind(|stream| *stream <= output)
    }

    /// Whether this run, which is being written, should store its data in the resolution `stream`.
    /// `windows` is the number of windows in the stream of values, which is written first.
    pub(crate) fn needs(&self, stream: Stream, windows: u64) -> bool {
        let Content::Deltas { kind, tier, .. } = self.content else {
            let has_only_days =
                matches!(self.content, Content::DaySums(_) | Content::OperationSums { .. });
            return stream == if has_only_days { Stream::Days } else { Stream::Values };
        };
        let is_dense = |windows_per_hour: u64| {
            let hours = ((self.period().to - self.start) / Millis::HOUR) as u64;
            self.rows().is_archived && windows >= self.entries * hours * windows_per_hour
        };
        // Most queries read aggregates, so these have sums from the start.
        let is_aggregated = kind == SeriesKind::Aggregates;
        match (tier, stream) {
            (None, _) => stream == Stream::Months,
            (Some(_), Stream::Values) | (Some(Tier::Hours), Stream::Days) => true,
            // Many label sets live for a day, and would have the same sum twice.
            (Some(Tier::Hours), Stream::Months) => is_aggregated,
            (Some(Tier::Hours), _) | (_, Stream::Months) => false,
            // An entry of aggregates has an hour.
            (Some(Tier::Raw), Stream::FiveMinutes) if is_aggregated => {
                !self.rows().is_archived || windows >= 2 * 12 * self.entries
            }
            (Some(Tier::Raw), Stream::MinuteCounts) if is_aggregated => {
                !self.rows().is_archived || windows >= 60 * self.entries
            }
            (_, Stream::MinuteCounts) => false,
            (_, Stream::FiveMinutes) => is_aggregated || is_dense(WINDOWS_FOR_FIVE_MINUTES),
            (_, Stream::Hours) => is_aggregated || is_dense(WINDOWS_FOR_HOURS),
            (_, Stream::Days) => is_aggregated || is_dense(WINDOWS_FOR_DAYS),
        }
    }

    /// Encodes the description, except for the run's number, which is in the key.
    pub(crate) fn encode(&self, w: &mut Writer) {
        self.content.encode(w);
        w.signed(self.start.as_ms());
        w.varint_u64(self.last_checkpoint);
        w.varint_u64(self.version);
        w.u8(self.level);
        w.signed(self.first_time.as_ms());
        w.signed(self.last_time.as_ms());
        w.fixed(self.first_id.to_le_bytes());
        w.fixed(self.last_id.to_le_bytes());
        w.varint_u64(self.entries);
        w.varint_u64(self.largest_entry);
        for stream in Stream::COMPLETE {
            w.varint_u64(self.stream_bytes[stream as usize]);
        }
        let flags = if self.has_otlp_counters { HAS_OTLP_COUNTERS } else { 0 };
        if self.has(Stream::MinuteCounts) {
            w.u8(flags | HAS_MINUTE_COUNTS);
            w.varint_u64(self.stream_bytes[Stream::MinuteCounts as usize]);
        } else {
            w.u8(flags);
        }
    }

    pub(crate) fn decode(number: u64, r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut run = Run {
            number,
            content: Content::decode(r)?,
            start: read_time(r)?,
            last_checkpoint: r.varint()?,
            version: r.varint()?,
            level: r.u8()?,
            first_time: read_time(r)?,
            last_time: read_time(r)?,
            first_id: u128::from_le_bytes(r.fixed()?),
            last_id: u128::from_le_bytes(r.fixed()?),
            entries: r.varint()?,
            largest_entry: r.varint()?,
            stream_bytes: Default::default(),
            has_otlp_counters: false,
        };
        for stream in Stream::COMPLETE {
            run.stream_bytes[stream as usize] = r.varint()?;
        }
        let flags = r.u8()?;
        run.has_otlp_counters = flags & HAS_OTLP_COUNTERS != 0;
        if flags & HAS_MINUTE_COUNTS != 0 {
            run.stream_bytes[Stream::MinuteCounts as usize] = r.varint()?;
        }
        Ok(run)
    }
}

impl RunRows {
    pub(crate) fn family(self) -> ColumnFamilyId {
        if self.is_archived { family::ARCHIVE } else { family::RECENT }
    }

    pub(crate) fn prefix(self) -> KeyWriter {
        KeyWriter::new().u64(self.number)
    }

    pub(crate) fn all(self) -> KeyRange {
        family::prefix_range(self.prefix().done())
    }

    /// The key of a row in a run of the index.
    pub(crate) fn index_row(self, row: u32) -> Vec<u8> {
        self.prefix().u32(row).done()
    }
}
