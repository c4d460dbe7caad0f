//! Reads the windows of groups in a range of time. All reads of deltas take this path.
//!
//! ```text
//!  whole months   whole partitions   windows       from     windows, or sums of them    to
//! ──────────────┼──────────────────┼───────────────┼──────────────────────────────────────▶
//!  monthly sums   partition sums     blocks, rollups, summaries
//!  ╰──── the opening sum, only for counters ──────╯ ╰───── passed to the visitor ───────╯
//! ```
//!
//! A delta is in exactly one of blocks, rollups, recent rows and head. The monthly and partition
//! sums contain blocks and rollups only, so an opening sum needs recent rows and the head for all
//! time before the range. Summaries take the place of blocks in intervals without a cut.
//!
//! A read first makes a [`ReadPlan`] from the catalogue, which says what rows a group can have. It
//! then loads the rows of as many groups as fit into a [`Page`], with one scan for each column
//! family, and a [`Decoder`] passes their windows and those of the head to the visitor.

mod decoder;
mod page;
mod plan;
mod read_range;
mod resolutions;
mod sink;
mod visitor;

use tokio::task::yield_now;
use tributary_journal::disk;
use tributary_model::{GroupId, Tenant};

use self::decoder::Decoder;
use self::page::Page;
use self::plan::ReadPlan;
pub use self::read_range::WindowRequest;
pub use self::visitor::WindowVisitor;
use crate::shard::model::view::View;

impl View {
    /// Passes the windows of each group to `visitor`, in the order of `groups`. It is fastest if
    /// they ascend.
    ///
    /// The memory that it needs does not grow with the number of groups or with the range. Between
    /// two pages of rows, it lets other tasks run and checks the view's budget.
    pub async fn read_windows(
        &self,
        tenant: &Tenant,
        groups: &[GroupId],
        request: &WindowRequest<'_>,
        visitor: &mut (impl WindowVisitor + Send),
    ) -> disk::Result<()> {
        if groups.is_empty() {
            return Ok(());
        }
        let plan = ReadPlan::new(self, tenant, request);
        let mut decoder = Decoder::new(&plan, visitor);
        let mut done = 0;
        while done < groups.len() {
            let of_page = plan.next_groups(groups, done);
            let pieces = plan.pieces(&of_page[0]);
            for (piece, parts) in pieces.iter().enumerate() {
                if done > 0 || piece > 0 {
                    yield_now().await;
                }
                let page = Page::load(&plan, &of_page, parts).await?;
                self.charge(0)?;
                for (group, rows) in of_page.iter().zip(&page.rows) {
                    if piece == 0 {
                        decoder.begin(group);
                    }
                    decoder.add_rows(group, rows)?;
                    if piece + 1 == pieces.len() {
                        decoder.end(group);
                    }
                }
                self.count(std::mem::take(&mut decoder.counts));
            }
            done += of_page.len();
        }
        Ok(())
    }
}
