//! Reads the samples of stored series.

use std::ops::RangeInclusive;

use tokio::task::yield_now;
use tributary_model::codec::DecodeError;
use tributary_model::{Point, SeriesId, Tenant};
use tributary_selection::ReadCounts;
use tributary_time::{Millis, Timestamp};

use crate::definition::SeriesRef;
use crate::delete::TimeRange;
use crate::family::samples::{self, Part, SampleKind, WrittenSamples};
use crate::run::Content;
use crate::shard::model::entries::{EntryReader, FoundEntry, ReadPage};
use crate::shard::model::tombstones::WriteVersion;
use crate::shard::model::view::View;

/// The memory that a float sample takes in a query, with its time, in bytes.
const FLOAT_BYTES: usize = size_of::<(i64, f64)>();
/// The number of bytes that a read accumulates before it charges them to the budget.
const CHARGED_AT_ONCE_BYTES: usize = 64 << 10;

impl View {
    /// Returns the samples of each series, in the order of `series`, with `from < time <= to`.
    /// Their times ascend.
    pub async fn samples(
        &self,
        tenant: &Tenant,
        series: &[SeriesId],
        from: Timestamp,
        to: Timestamp,
    ) -> tributary_disk::Result<Vec<Vec<Point>>> {
        let mut histories = vec![WrittenSamples::default(); series.len()];
        let tombstones: Vec<_> = series
            .iter()
            .map(|id| self.deletes.for_series(tenant, SeriesRef::Series(*id)))
            .collect();
        let from = from.max(self.cutoffs(tenant).samples);
        if from >= to {
            return Ok(vec![Vec::new(); series.len()]);
        }
        let times = from + Millis::ONE..=to;
        let slices = self.catalogue.slices(tenant, Content::Samples, TimeRange { from, to });
        let ids: Vec<_> = series.iter().map(|id| id.0).collect();
        let mut points = Vec::new();
        let mut uncharged = 0;
        let pages: Vec<_> = EntryReader::pages(&slices, &ids).collect();
        for ReadPage { first, ids, slices } in pages {
            for FoundEntry { series, slice, value } in self.find_entries(slices, ids).await? {
                let slice = slices[slice];
                let damaged =
                    |damage: DecodeError| self.damaged_entry(slice, ids[series], damage.into());
                for part in samples::parts(&value) {
                    let part = part.map_err(damaged)?;
                    self.decode_part(part, &times, &mut points)?.map_err(damaged)?;
                    uncharged += points.len() * FLOAT_BYTES;
                    if uncharged >= CHARGED_AT_ONCE_BYTES {
                        self.charge(std::mem::take(&mut uncharged))?;
                    }
                    let version = WriteVersion::Run(slice.run.version);
                    let at = first + series;
                    let history = histories[at].list(part.kind());
                    history.reserve(points.len());
                    history.extend(tombstones[at].visible_points(version, points.drain(..)));
                    if part.is_slow_to_decode() {
                        yield_now().await;
                    }
                }
            }
        }
        let mut counts = ReadCounts::default();
        let batches = self.head.by_entry(tenant).flat_map(|(entry, head_batch)| {
            SampleKind::ALL.map(|kind| (entry, kind, head_batch.samples(kind)))
        });
        for (entry, kind, batch) in batches.filter(|(.., batch)| !batch.is_empty()) {
            for ((history, id), tombstones) in histories.iter_mut().zip(series).zip(&tombstones) {
                let Some(later) = batch.get(*id) else { continue };
                let wanted = later.filter(|(time, _)| times.contains(time));
                for point in tombstones.visible_points(WriteVersion::Entry(entry), wanted) {
                    let bytes = FLOAT_BYTES + point.1.heap_bytes();
                    history.list(kind).push(point);
                    counts.head_bytes += bytes as u64;
                    uncharged += bytes;
                    if uncharged >= CHARGED_AT_ONCE_BYTES {
                        self.charge(std::mem::take(&mut uncharged))?;
                    }
                }
            }
        }
        self.charge(uncharged)?;
        let histories: Vec<_> = histories.into_iter().map(WrittenSamples::into_points).collect();
        counts.samples += histories.iter().map(Vec::len).sum::<usize>() as u64;
        self.count(counts);
        Ok(histories)
    }

    /// Decodes a part of an entry, and charges its histograms to the budget. The outer error means
    /// that the budget has ended the read, and the inner one that the part is damaged.
    fn decode_part(
        &self,
        part: Part<'_>,
        times: &RangeInclusive<Timestamp>,
        points: &mut Vec<Point>,
    ) -> tributary_disk::Result<Result<(), DecodeError>> {
        let mut charged = Ok(());
        let decoded = part.decode_into(times, points, |bytes| {
            charged = self.charge(bytes);
            if charged.is_ok() { Ok(()) } else { Err(DecodeError::Bad("over budget")) }
        });
        charged.map(|()| decoded)
    }
}
