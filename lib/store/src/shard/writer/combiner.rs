//! Makes one entry of all that the inputs of a merge have for a group or series.

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Exemplars, GroupId, Layout, Point, SeriesId, Tenant};
use tributary_time::Timestamp;

use crate::definition::SeriesRef;
use crate::delete::TimeRange;
use crate::family::DAY;
use crate::family::blocks::{self, Block, BlockReader, Encoding};
use crate::family::samples::{self, SampleKind};
use crate::run::{Content, Run, Slice, Stream};
use crate::shard::model::layouts::Layouts;
use crate::shard::model::tombstones::{SeriesTombstones, TombstoneSet, WriteVersion};

/// The maximum decoded size of one part of a series' samples, in bytes. More samples are encoded in
/// several parts. That takes several large histograms or about twenty floats a second.
const MAX_PART_BYTES: u64 = 16 << 20;

/// An encoded entry from one of the input runs of a merge, with the slice that it was read from.
type Input<'a> = (Slice<'a>, &'a [u8]);

/// Combines the entries that the inputs of a merge have for one group or series into a single
/// entry. It reuses its buffers from one entry to the next.
pub(super) struct Combiner<'a> {
    tenant: &'a Tenant,
    content: Content,
    layout: Option<&'a Layout>,
    deletes: &'a TombstoneSet,
    /// The number of samples that were dropped because there was another value for the same time.
    pub(super) conflicts: u64,
    reader: BlockReader,
    block: Block,
    /// The windows of one input, while deletes are applied to them.
    single: Block,
    points: Vec<Point>,
    /// The times at which the current series has corrections, in ascending order.
    corrected: Vec<Timestamp>,
    entry: Vec<u8>,
}

impl<'a> Combiner<'a> {
    pub(super) fn new(
        tenant: &'a Tenant,
        content: Content,
        layouts: &'a Layouts,
        deletes: &'a TombstoneSet,
    ) -> Self {
        let layout = content.layout().and_then(|id| layouts.get(&(tenant.clone(), id)));
        Combiner {
            tenant,
            content,
            layout: layout.map(|layout| &**layout),
            deletes,
            conflicts: 0,
            reader: BlockReader::default(),
            block: Block::default(),
            single: Block::default(),
            points: Vec::new(),
            corrected: Vec::new(),
            entry: Vec::new(),
        }
    }

    /// Merges the `inputs` of one group or series into its entry for a stream of the run `output`.
    /// The entry is empty if all data was deleted. If windows move to other times, it widens the
    /// time bounds of `output` to include them.
    pub(super) fn combine<'e>(
        &'e mut self,
        id: u128,
        stream: Stream,
        inputs: impl Iterator<Item = Input<'e>> + Clone,
        output: &mut Run,
    ) -> Result<&'e [u8], DecodeError> {
        let series_ref = match self.content {
            Content::Samples => SeriesRef::Series(SeriesId(id)),
            _ => SeriesRef::Group(GroupId(id)),
        };
        let tombstones = self.deletes.for_series(self.tenant, series_ref);
        let is_deleted = |range: TimeRange| !range.intersection(output.period()).is_empty();
        let is_fine_sum = matches!(stream, Stream::FiveMinutes | Stream::MinuteCounts);
        if is_fine_sum && tombstones.ranges().any(is_deleted) {
            // No query reads these sums, and they would keep more of the deleted data than needed.
            return Ok(&[]);
        }
        let mut peeked = inputs.clone();
        if let (Some((slice, entry)), None) = (peeked.next(), peeked.next())
            && slice.stream == stream
            && (stream != Stream::Values || slice.run.content == self.content)
            && (slice.run.encoding() == output.encoding() || !self.is_long_block(entry))
            && !tombstones.affect(WriteVersion::Run(slice.run.version), slice.run.period())
        {
            return Ok(entry);
        }
        self.entry.clear();
        let mut w = Writer::onto(std::mem::take(&mut self.entry));
        match self.content {
            Content::Deltas { .. } | Content::DaySums(_) | Content::OperationSums { .. } => {
                let layout = self.layout.ok_or(DecodeError::Bad("unknown layout"))?;
                self.read_blocks(inputs, &tombstones, layout)?;
                self.write_block(stream, layout, output, &mut w);
            }
            Content::Samples => {
                self.corrected.clear();
                // The corrections tell which originals are no longer needed.
                self.combine_samples(SampleKind::Correction, inputs.clone(), &tombstones, &mut w)?;
                self.corrected.sort_unstable();
                self.combine_samples(SampleKind::Original, inputs, &tombstones, &mut w)?;
            }
            _ => combine_exemplars(inputs, &tombstones, &mut w)?,
        }
        self.entry = w.into_bytes();
        Ok(&self.entry)
    }

    /// Returns the daily sums of a group's windows that are not deleted. It is empty if there are
    /// none. If the group has deletes, the inputs must be values.
    pub(super) fn sum_visible<'e>(
        &mut self,
        id: GroupId,
        inputs: impl Iterator<Item = Input<'e>>,
    ) -> Result<Vec<u8>, DecodeError> {
        let layout = self.layout.ok_or(DecodeError::Bad("unknown layout"))?;
        self.read_blocks(
            inputs,
            &self.deletes.for_series(self.tenant, SeriesRef::Group(id)),
            layout,
        )?;
        self.block.visible.add_up(DAY);
        let mut w = Writer::new();
        if let sums @ [_, ..] = self.block.visible.as_slice() {
            blocks::encode(sums, &[], layout, Encoding::Small, &mut w);
        }
        Ok(w.into_bytes())
    }

    fn is_long_block(&self, entry: &[u8]) -> bool {
        self.layout.is_some() && blocks::is_long(entry)
    }

    fn read_blocks<'e>(
        &mut self,
        inputs: impl Iterator<Item = Input<'e>>,
        tombstones: &SeriesTombstones<'_>,
        layout: &Layout,
    ) -> Result<(), DecodeError> {
        self.block.clear();
        for (slice, entry) in inputs.filter(|(slice, _)| !tombstones.have_expired(slice.run)) {
            if tombstones.is_empty() || slice.stream != Stream::Values {
                self.block.add_entry(entry, layout, &mut self.reader)?;
            } else {
                self.single.add_entry(entry, layout, &mut self.reader)?;
                tombstones.hide(WriteVersion::Run(slice.run.version), &mut self.single);
                self.block.append(&mut self.single);
            }
        }
        Ok(())
    }

    fn write_block(&mut self, stream: Stream, layout: &Layout, output: &mut Run, w: &mut Writer) {
        if stream == Stream::MinuteCounts {
            self.block = self.block.counts();
        }
        if let Some(interval) = stream.interval() {
            self.block.add_up(interval);
        } else if let Content::Deltas { tier: Some(tier), .. } = self.content {
            self.block.merge(|end| tier.window_end(end));
        }
        if let Some((first_time, last_time)) = self.block.extent() {
            output.include_times(first_time, last_time);
            let Block { visible, hidden } = &self.block;
            blocks::encode(visible.as_slice(), hidden.as_slice(), layout, output.encoding(), w);
        }
    }

    fn combine_samples<'e>(
        &mut self,
        kind: SampleKind,
        inputs: impl Iterator<Item = Input<'e>>,
        tombstones: &SeriesTombstones<'_>,
        w: &mut Writer,
    ) -> Result<(), DecodeError> {
        let mut composite_bytes = 0;
        for (slice, entry) in inputs {
            for part in samples::parts(entry) {
                let part = part?;
                if part.kind() != kind {
                    continue;
                }
                let held_bytes = composite_bytes + size_of_val(&self.points[..]) as u64;
                if held_bytes > 0 && held_bytes + part.composite_bytes() > MAX_PART_BYTES {
                    self.write_points(kind, w);
                    composite_bytes = 0;
                }
                composite_bytes += part.composite_bytes();
                let known = self.points.len();
                part.decode_into(&(Timestamp::MIN..=Timestamp::MAX), &mut self.points, |_| Ok(()))?;
                if !tombstones.is_empty() {
                    let later = self.points.split_off(known).into_iter();
                    let version = WriteVersion::Run(slice.run.version);
                    self.points.extend(tombstones.visible_points(version, later));
                }
            }
        }
        self.write_points(kind, w);
        Ok(())
    }

    fn write_points(&mut self, kind: SampleKind, w: &mut Writer) {
        self.conflicts += kind.deduplicate(&mut self.points);
        match kind {
            SampleKind::Correction => {
                self.corrected.extend(self.points.iter().map(|point| point.0));
            }
            SampleKind::Original if self.corrected.is_empty() => {}
            SampleKind::Original => {
                self.points.retain(|(time, _)| self.corrected.binary_search(time).is_err());
            }
        }
        samples::encode(&self.points, kind, w);
        self.points.clear();
    }
}

fn combine_exemplars<'e>(
    inputs: impl Iterator<Item = Input<'e>>,
    tombstones: &SeriesTombstones<'_>,
    w: &mut Writer,
) -> Result<(), DecodeError> {
    let mut combined = Exemplars::default();
    for (slice, entry) in inputs {
        let mut more = Exemplars::decode(&mut Reader::new(entry))?;
        tombstones.hide_exemplars(WriteVersion::Run(slice.run.version), &mut more);
        combined.merge(&more);
    }
    if !combined.is_empty() {
        combined.encode(w);
    }
    Ok(())
}
