//! Opens a log and repairs its end after a crash.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use tracing::warn;

use super::scan::{Scan, scan};
use super::segment::{self, HEADER_BYTES, Hole, Segment};
use super::{Index, Result};
use tributary_disk::Files;

/// The result of recovering a log when it is opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    pub first: Index,
    pub next: Index,
    /// The size of the torn tail that was cut off. It was never acknowledged as durable.
    pub cut_bytes: u64,
    /// Acknowledged records that are lost. Readers skip them.
    pub damaged: Vec<Damage>,
}

/// A damaged part of a segment file, which has cost the records from `from` (included) to `to`
/// (excluded). If both are equal, only the segment's header is damaged and no record is lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub path: String,
    pub from: Index,
    pub to: Index,
    pub bytes: u64,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Damage { path, from, to, bytes } = self;
        if from == to {
            return write!(f, "{path}: {bytes} bytes are damaged, no record is lost");
        }
        let records = to.0 - from.0;
        write!(f, "{path}: {records} records from {from} on are lost, {bytes} bytes are damaged")
    }
}

impl Damage {
    fn new(path: &str, hole: &Hole) -> Self {
        let bytes = hole.until - hole.at;
        Damage { path: path.to_owned(), from: hole.from, to: hole.to, bytes }
    }
}

pub(super) struct OpenedLog {
    pub(super) segments: VecDeque<Segment>,
    pub(super) recovered: Recovered,
    /// Whether the last segment is undamaged up to the last index, so that it can be appended to.
    pub(super) is_contiguous: bool,
}

pub(super) async fn recover(files: &Arc<dyn Files>, dir: &str) -> Result<OpenedLog> {
    create_dir_durably(files, dir).await?;
    let mut firsts: Vec<Index> =
        files.list(dir).await?.iter().filter_map(|name| segment::parse_name(name)).collect();
    firsts.sort_unstable();

    let mut found = VecDeque::new();
    for first in firsts {
        found.push_back(ScannedSegment::read(files, segment::path(dir, first), first).await?);
    }

    let mut opened = OpenedLog {
        segments: VecDeque::new(),
        recovered: Recovered::default(),
        is_contiguous: true,
    };
    let mut unfinished = None;
    if found.back().is_some_and(ScannedSegment::is_unfinished)
        && let Some(last) = found.pop_back()
    {
        opened.recovered.cut_bytes += last.segment.file.len();
        // Keep the file until it is created again: its name proves that everything before it had
        // been synced.
        if found.is_empty() {
            files.remove(&last.segment.path).await?;
        }
        unfinished = Some(last.segment.first);
    }
    while let Some(next) = found.pop_front() {
        let behind = found.front().map(|next| next.segment.first).or(unfinished);
        opened.add_segment(next, behind).await?;
    }
    opened.is_contiguous &= unfinished.is_none() || opened.segments.is_empty();
    opened.finish(files, dir).await?;
    Ok(opened)
}

struct ScannedSegment {
    segment: Segment,
    scan: Scan,
    has_header: bool,
}

impl ScannedSegment {
    async fn read(files: &Arc<dyn Files>, path: String, first: Index) -> Result<Self> {
        let file = files.open(&path).await?;
        let header = file.read_at(0, HEADER_BYTES).await?;
        let has_header = segment::check_header(&path, &header, first)?;
        let scan = scan(&file, first).await?;
        Ok(ScannedSegment { segment: Segment::new(path, file, first), scan, has_header })
    }

    /// Whether the creation of the segment was interrupted. Then nothing in it was acknowledged.
    fn is_unfinished(&self) -> bool {
        !self.has_header && self.scan.synced_below == self.segment.first
    }
}

impl OpenedLog {
    /// Adds a segment. `until` is the first index of the next segment, if there is one: everything
    /// below it had been synced when that segment was created.
    async fn add_segment(&mut self, found: ScannedSegment, until: Option<Index>) -> Result<()> {
        let ScannedSegment { mut segment, scan, has_header } = found;
        if !has_header {
            let from = segment.first;
            let to = segment.first;
            let header = Hole { from, to, at: 0, until: HEADER_BYTES as u64 };
            self.recovered.damaged.push(Damage::new(&segment.path, &header));
        }
        match until {
            Some(until) => segment.keep_whole(scan, until),
            None => {
                // Cutting off the tail may remove the records that prove the damage. Then the first
                // index of a new segment has to prove it.
                self.is_contiguous = has_header;
                self.keep_synced(&mut segment, scan).await?;
            }
        }
        let damaged = segment.holes.iter().map(|hole| Damage::new(&segment.path, hole));
        self.recovered.damaged.extend(damaged);
        self.segments.push_back(segment);
        Ok(())
    }

    /// Cuts off the torn tail of the last segment, and makes the rest durable.
    async fn keep_synced(&mut self, segment: &mut Segment, mut scan: Scan) -> Result<()> {
        let file = &segment.file;
        scan.cut_torn_tail();
        self.is_contiguous &= scan.holes.is_empty();
        self.recovered.cut_bytes += file.len() - scan.end;
        if scan.end < file.len() {
            file.truncate(scan.end).await?;
        }
        if scan.unconfirmed_from < scan.end {
            file.rewrite(scan.unconfirmed_from).await?;
        }
        file.sync().await?;
        segment.keep(scan);
        Ok(())
    }

    async fn finish(&mut self, files: &Arc<dyn Files>, dir: &str) -> Result<()> {
        // The last process may not have synced the names of the files.
        files.sync_dir(dir).await?;
        let recovered = &mut self.recovered;
        recovered.first = self.segments.front().map_or(Index(0), |segment| segment.first);
        recovered.next = self.segments.back().map_or(Index(0), |segment| segment.next);
        if recovered.cut_bytes > 0 {
            warn!(
                dir,
                bytes = recovered.cut_bytes,
                next = recovered.next.0,
                "cut off the log's torn tail"
            );
        }
        for damage in &recovered.damaged {
            warn!(dir, "{damage}");
        }
        Ok(())
    }
}

impl Segment {
    fn keep_whole(&mut self, mut scan: Scan, until: Index) {
        if scan.next < until {
            let from = scan.next;
            let at = scan.end;
            scan.holes.push(Hole { from, to: until, at, until: self.file.len() });
        }
        scan.next = until;
        self.keep(scan);
    }

    fn keep(&mut self, scan: Scan) {
        self.next = scan.next;
        self.len = scan.end;
        self.sparse_index = scan.sparse_index;
        self.holes = scan.holes;
    }
}

async fn create_dir_durably(files: &Arc<dyn Files>, dir: &str) -> Result<()> {
    files.create_dir(dir).await?;
    let slashes = dir.match_indices('/').map(|(at, _)| &dir[..at]);
    for above in std::iter::once("").chain(slashes) {
        files.sync_dir(above).await?;
    }
    Ok(())
}
