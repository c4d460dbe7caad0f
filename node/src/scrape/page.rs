//! Writes the text of the scrape response in chunks of limited size.

use std::collections::BTreeMap;
use std::vec;

use bytes::Bytes;
use tributary_edge::{GroupTotals, TotalsPage};
use tributary_model::{Layout, LayoutId, Naming};

use super::family::{Family, Lines};
use super::format::Format;
use super::walk::{GroupWalk, Stopping};

/// Size of a chunk. It is exceeded by at most the text of one group.
const CHUNK_BYTES: usize = 64 << 10;

pub(super) struct MetricsPage {
    format: Format,
    lines: Lines,
    walk: GroupWalk,
    /// The metric families that were not started yet.
    families: vec::IntoIter<Family>,
    /// The metric family that is being written.
    family: Option<Family>,
    rows: vec::IntoIter<GroupTotals>,
    layouts: BTreeMap<LayoutId, Layout>,
    ended: bool,
}

impl MetricsPage {
    pub(super) fn new(format: Format, naming: Naming, walk: GroupWalk) -> Self {
        MetricsPage {
            format,
            lines: Lines::new(format, naming),
            walk,
            families: Family::ALL.to_vec().into_iter(),
            family: None,
            rows: Vec::new().into_iter(),
            layouts: BTreeMap::new(),
            ended: false,
        }
    }

    /// The next chunk. `None` after the last one.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Stopping> {
        let mut text = String::new();
        while !self.ended && text.len() < CHUNK_BYTES {
            let Some(family) = self.family else {
                self.start_family(&mut text);
                continue;
            };
            if let Some(row) = self.rows.next() {
                self.lines.row(family, &row, &self.layouts, &mut text);
                continue;
            }
            match self.walk.next().await? {
                Some(TotalsPage { layouts, rows, .. }) => {
                    self.layouts = layouts;
                    self.rows = rows.into_iter();
                }
                None => self.family = None,
            }
        }
        Ok((!text.is_empty()).then(|| text.into()))
    }

    fn start_family(&mut self, text: &mut String) {
        self.family = self.families.next();
        match self.family {
            Some(family) => {
                self.lines.head(family, text);
                self.walk.restart();
            }
            None => {
                text.push_str(self.format.end());
                self.ended = true;
            }
        }
    }
}
