//! Writes the batches of one shard in the canonical encoding of a [`DeltaSet`](crate::DeltaSet),
//! and cuts them by their size.
//!
//! A batch can end between any two windows of a group, and between any two samples of a series. The
//! next one then repeats the tenant, the layout and the labels. The cuts depend only on the
//! content, so a replay of the journal finds the same ones.
//!
//! A series whose labels the shard has becomes a [reference](crate::batches::references).

use std::collections::BTreeMap;

use tributary_time::Timestamp;

use crate::batches::references::{REFERENCE_BYTES, ReferenceCoder};
use crate::batches::section::{DELTA_SET_V1, FILTERED, Section, WITH_REFERENCES, sections};
use crate::codec::{DecodeError, Writer};
use crate::{
    Delta, Layout, Point, RequestSamples, SampleRow, SeriesId, Tenant, WindowEnd, day_of,
    keep_first_values, points_bytes,
};

/// The size in bytes at which a batch ends, so that it is quickly sent to replicas. A shard indexes
/// labels once for each day on which they have data, so they count once for each day here too.
pub const BATCH_TARGET_BYTES: usize = 512 << 10;

pub struct BatchWriter<'a> {
    batches: Vec<Vec<u8>>,
    /// The maximum number of batches. The last one takes all that is left, whatever its size.
    max_batches: usize,
    /// The size of the open batch, as [`BATCH_TARGET_BYTES`] counts it.
    bytes: usize,
    tenant: Option<&'a Tenant>,
    layout: Option<&'a Layout>,
    /// The encoded group or labels to which `items` belong.
    definition: Vec<u8>,
    /// The day of the last window or sample that was added. `None` if the open batch has none for
    /// the current group or series.
    day: Option<i64>,
    // The encoding has the length of a list before its content, so each level is collected until it
    // ends.
    tenants: List,
    layouts: List,
    groups: List,
    series: List,
    items: List,
    tenants_with_references: List,
    references: List,
    coder: ReferenceCoder,
}

#[derive(Default)]
struct List {
    len: u64,
    content: Writer,
}

impl<'a> BatchWriter<'a> {
    pub fn new(max_batches: usize) -> Self {
        BatchWriter {
            batches: Vec::new(),
            max_batches,
            bytes: 0,
            tenant: None,
            layout: None,
            definition: Vec::new(),
            day: None,
            tenants: List::default(),
            layouts: List::default(),
            groups: List::default(),
            series: List::default(),
            items: List::default(),
            tenants_with_references: List::default(),
            references: List::default(),
            coder: ReferenceCoder::default(),
        }
    }

    pub fn begin_tenant(&mut self, tenant: &'a Tenant) {
        self.end_tenant();
        self.tenant = Some(tenant);
    }

    /// Starts the groups of a layout, or with `None` the series of the current tenant.
    pub fn begin_layout(&mut self, layout: Option<&'a Layout>) {
        self.end_layout();
        self.layout = layout;
    }

    /// Starts a group or a series, given by its encoded group or labels. Its windows or samples
    /// follow.
    pub fn begin_definition(&mut self, definition: &[u8]) {
        self.end_definition();
        self.definition.clear();
        self.definition.extend_from_slice(definition);
    }

    pub fn add_window(&mut self, end: WindowEnd, delta: &Delta) {
        self.add_item(end.timestamp(), |w| delta.encode(w));
    }

    /// Adds a window whose delta [`Delta::encode`] has already encoded.
    pub fn add_encoded_window(&mut self, end: WindowEnd, delta: &[u8]) {
        self.add_item(end.timestamp(), |w| w.raw(delta));
    }

    /// Writes the samples of the current tenant. The rows must be sorted by series, and within a
    /// series by arrival. If all rows of a series have `is_known` set, it is written as a
    /// reference: by its id, without its labels.
    pub fn add_series(&mut self, samples: &[&SampleRow<'_>]) {
        self.begin_layout(None);
        let mut points = Vec::new();
        for rows in samples.chunk_by(|a, b| a.id == b.id) {
            points.clear();
            for row in rows {
                points.extend_from_slice(row.points);
            }
            keep_first_values(&mut points);
            if rows.iter().all(|row| row.is_known) {
                self.add_reference(rows[0].id, &points);
            } else {
                self.add_samples(rows[0].labels, &points);
            }
        }
    }

    pub fn finish(mut self) -> Vec<Vec<u8>> {
        self.end_batch();
        self.batches
    }

    fn is_full(&self) -> bool {
        self.bytes >= BATCH_TARGET_BYTES && self.batches.len() + 1 < self.max_batches
    }

    fn add_samples(&mut self, labels: &[u8], points: &[Point]) {
        self.begin_definition(labels);
        for (time, value) in points {
            self.add_item(*time, |w| value.encode(w));
        }
    }

    fn add_reference(&mut self, id: SeriesId, mut points: &[Point]) {
        while !points.is_empty() {
            if self.is_full() {
                self.end_batch();
            }
            self.bytes += REFERENCE_BYTES;
            let mut count = 0;
            while count < points.len() && (count == 0 || !self.is_full()) {
                self.bytes += points_bytes(&points[count..=count]);
                count += 1;
            }
            self.coder.write(id, &points[..count], self.references.push());
            points = &points[count..];
        }
    }

    fn add_item(&mut self, time: Timestamp, write: impl FnOnce(&mut Writer)) {
        if self.is_full() {
            self.end_batch();
        }
        let before = self.items.content.len();
        let day = Some(day_of(time));
        let w = self.items.push();
        w.signed(time.as_ms());
        write(w);
        self.bytes += w.len() - before;
        if std::mem::replace(&mut self.day, day) != day {
            self.bytes += self.definition.len();
        }
    }

    fn end_definition(&mut self) {
        if self.day.take().is_some() {
            let w = if self.layout.is_some() { self.groups.push() } else { self.series.push() };
            w.raw(&self.definition);
            self.items.move_to(w);
        }
    }

    fn end_layout(&mut self) {
        self.end_definition();
        if let Some(layout) = self.layout
            && self.groups.len > 0
        {
            let w = self.layouts.push();
            let before = w.len();
            layout.encode(w);
            self.bytes += w.len() - before;
            self.groups.move_to(w);
        }
    }

    fn end_tenant(&mut self) {
        self.end_layout();
        if let Some(tenant) = self.tenant
            && self.layouts.len + self.series.len > 0
        {
            let w = self.tenants.push();
            w.str(tenant.as_str());
            self.layouts.move_to(w);
            self.series.move_to(w);
        }
        if let Some(tenant) = self.tenant
            && self.references.len > 0
        {
            let w = self.tenants_with_references.push();
            w.str(tenant.as_str());
            self.references.move_to(w);
            self.coder = ReferenceCoder::default();
        }
    }

    fn end_batch(&mut self) {
        self.end_tenant();
        let mut w = Writer::new();
        w.u8(DELTA_SET_V1);
        self.tenants.move_to(&mut w);
        if self.tenants_with_references.len > 0 {
            let set = std::mem::take(&mut w).into_bytes();
            w.u8(WITH_REFERENCES);
            w.bytes(&set);
            self.tenants_with_references.move_to(&mut w);
        }
        self.batches.push(w.into_bytes());
        self.bytes = 0;
    }
}

/// Returns a batch with only the groups and series that `keep` accepts.
pub fn filter_batch(
    batch: &[u8],
    mut keep: impl FnMut(&Tenant, &Section<'_>) -> bool,
) -> Result<Vec<u8>, DecodeError> {
    // The writer borrows the tenants and the layouts, so they are read first.
    let mut tenants = Vec::new();
    let mut layouts = Vec::new();
    sections(batch, |section| {
        match section {
            Section::Tenant(tenant) => tenants.push(tenant),
            Section::Layout(_, layout) => layouts.push(layout),
            Section::Group { .. } | Section::Series { .. } => {}
        }
        Ok(())
    })?;
    let mut tenants = tenants.iter();
    let mut layouts = layouts.iter();
    let mut writer = BatchWriter::new(1);
    let mut delta = Delta::default();
    sections(batch, |section| {
        match section {
            Section::Tenant(_) => writer.begin_tenant(tenants.next().expect("it was read before")),
            Section::Layout(..) => writer.begin_layout(layouts.next()),
            _ if !keep(writer.tenant.expect("a tenant comes first"), &section) => {}
            Section::Group { definition, deltas, .. } => {
                writer.begin_definition(definition);
                deltas
                    .each(writer.layout, &mut delta, |end, delta| writer.add_window(end, delta))?;
            }
            Section::Series { id, labels: None, points } => writer.add_reference(id, points),
            Section::Series { labels: Some(labels), points, .. } => {
                writer.begin_layout(None);
                writer.add_samples(labels, points);
            }
        }
        Ok(())
    })?;
    Ok([vec![FILTERED], writer.finish().remove(0)].concat())
}

impl List {
    /// Adds an element, which the caller writes.
    fn push(&mut self) -> &mut Writer {
        self.len += 1;
        &mut self.content
    }

    /// Writes the list with its length, and empties it.
    fn move_to(&mut self, w: &mut Writer) {
        let mut content = std::mem::take(&mut self.content).into_bytes();
        w.varint_u64(std::mem::take(&mut self.len));
        w.raw(&content);
        content.clear();
        self.content = Writer::onto(content);
    }
}

impl RequestSamples {
    /// Encodes the samples of some requests as batches of about [`BATCH_TARGET_BYTES`], by shard.
    /// Shards without samples are absent.
    pub fn batches(requests: &[Self], shards: u16) -> BTreeMap<u16, Vec<Vec<u8>>> {
        let rows: Vec<_> = requests.iter().flat_map(Self::rows).collect();
        let mut rows: Vec<_> = rows.iter().collect();
        rows.sort_by_key(|row| (row.id.shard(shards), row.tenant, row.id));
        let mut batches = BTreeMap::new();
        for shard_rows in rows.chunk_by(|a, b| a.id.shard(shards) == b.id.shard(shards)) {
            let mut writer = BatchWriter::new(usize::MAX);
            for tenant_rows in shard_rows.chunk_by(|a, b| a.tenant == b.tenant) {
                writer.begin_tenant(tenant_rows[0].tenant);
                writer.add_series(tenant_rows);
            }
            batches.insert(shard_rows[0].id.shard(shards), writer.finish());
        }
        batches
    }
}
