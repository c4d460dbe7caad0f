//! Reads the windows of groups in a range of time. All reads of deltas take this path.
//!
//! ```text
//!  months     days    hours   windows   from       windows, or sums of them       to
//! ─────────┼───────┼───────┼───────────┼───────────────────────────────────────────▶
//!  ╰─ the opening sum, for counters ───╯ ╰────────── passed to the visitor ───────╯
//! ```
//!
//! A delta is in exactly one run, or in the head. Each run is read by itself, from the coarsest of
//! its streams that no cut divides.
//!
//! A read first makes a [`ReadPlan`] from the catalogue, which lists the slices that a group needs.
//! It then loads the entries of as many groups as fit into a page, and a [`Decoder`] passes their
//! windows and those of the head to the visitor.

mod decoder;
mod plan;
mod read_range;
mod resolutions;
mod sink;
mod sources;
mod visitor;

use std::ops::Range;

use tokio::task::yield_now;
use tributary_model::{GroupId, Tenant};

use self::decoder::Decoder;
use self::plan::{PageGroup, ReadPlan};
pub use self::read_range::WindowRequest;
pub use self::visitor::WindowVisitor;
use crate::shard::model::entries::FoundEntry;
use crate::shard::model::view::View;

impl View {
    /// Passes the windows of each group to `visitor`, in the order of `groups`. It is fastest if
    /// they ascend.
    ///
    /// The memory that it needs does not grow with the number of groups or with the range. Between
    /// two pages of entries, it lets other tasks run and checks the view's budget.
    pub async fn read_windows(
        &self,
        tenant: &Tenant,
        groups: &[GroupId],
        request: &WindowRequest<'_>,
        visitor: &mut (impl WindowVisitor + Send),
    ) -> tributary_disk::Result<()> {
        if groups.is_empty() {
            return Ok(());
        }
        let plan = ReadPlan::new(self, tenant, request);
        let mut decoder = Decoder::new(&plan, visitor);
        let mut done = 0;
        while done < groups.len() {
            let page = plan.next_groups(groups, done);
            let pieces = page[0].sources.pieces();
            for (piece, slices) in pieces.iter().enumerate() {
                if done > 0 || piece > 0 {
                    yield_now().await;
                }
                let piece_slices = (pieces.len() > 1).then(|| slices.clone());
                let entries = self.load_page(&page, piece_slices).await?;
                self.charge(0)?;
                let mut entries = entries.as_slice();
                for (at, group) in page.iter().enumerate() {
                    if piece == 0 {
                        decoder.begin(group);
                    }
                    let own = entries.iter().take_while(|entry| entry.series == at).count();
                    decoder.add_entries(group, entries.split_off(..own).unwrap_or_default())?;
                    if piece + 1 == pieces.len() {
                        decoder.end(group);
                    }
                }
                self.count(std::mem::take(&mut decoder.counts));
            }
            done += page.len();
        }
        Ok(())
    }

    /// Loads the entries of a page's groups, sorted by group. If `piece` is given, it reads only
    /// the slices at those positions.
    async fn load_page(
        &self,
        page: &[PageGroup<'_>],
        piece: Option<Range<usize>>,
    ) -> tributary_disk::Result<Vec<FoundEntry>> {
        let mut entries = Vec::new();
        let mut left: Vec<_> = (0..page.len()).collect();
        // Mostly all groups have the same sources.
        while let Some(first) = left.first() {
            let sources = page[*first].sources;
            let positions: Vec<_> =
                left.extract_if(.., |at| std::ptr::eq(page[*at].sources, sources)).collect();
            let ids: Vec<_> = positions.iter().map(|at| page[*at].id.0).collect();
            let slices = piece.clone().unwrap_or(0..sources.slices.len());
            for entry in self.find_entries(&sources.slices[slices.clone()], &ids).await? {
                let series = positions[entry.series];
                entries.push(FoundEntry { series, slice: slices.start + entry.slice, ..entry });
            }
        }
        entries.sort_by_key(|entry| entry.series);
        Ok(entries)
    }
}
