//! What the operators of one selector's tree share.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tributary_model::Tenant;
use tributary_query::Warning;
use tributary_query::source::{Selection, SourceError};
use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

use crate::boundaries::Boundaries;
use crate::limits::Limits;
use crate::selector::Selector;
use crate::selector::views::Views;
use crate::shards::shard_set::ShardSet;
use crate::shards::tenant_shards::{Read, TenantShards};
use crate::shards::wanted::Wanted;
use crate::shared_reads::SharedReads;

/// The usual width of a window.
pub(crate) const WINDOW: Millis = Millis::from_secs(10);

#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) shards: &'a TenantShards,
    pub(crate) shared: &'a SharedReads,
    /// The selector from which the tree was resolved.
    pub(crate) root: &'a Selector,
    /// How long a group's series continue after its last delta.
    pub(crate) idle: Millis,
    /// `None` for a read whose result the client does not get, so that its notes do not apply.
    pub(crate) notes: Option<&'a Mutex<Notes>>,
}

/// The warnings and infos that the operators of a tree have given.
#[derive(Default)]
pub(crate) struct Notes {
    pub(crate) warnings: BTreeSet<Warning>,
    pub(crate) infos: BTreeSet<String>,
}

impl<'a> Context<'a> {
    /// Runs the read of a leaf: see [`TenantShards::read`].
    pub(crate) fn read<T: Send + 'a, F>(
        self,
        wanted: Wanted<'a>,
        work: impl Fn(ShardSet) -> F + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<T, SourceError>>
    where
        F: Future<Output = Result<T, SourceError>> + Send + 'a,
    {
        self.shards.read(Read { wanted, root: self.root, idle: self.idle }, work)
    }

    /// The context for reads that an operator needs for its own decisions.
    pub(crate) fn without_notes(self) -> Self {
        Context { notes: None, ..self }
    }

    pub(crate) fn warn(self, warning: Warning) {
        if let Some(notes) = self.notes {
            notes.lock().warnings.insert(warning);
        }
    }

    pub(crate) fn inform(self, infos: impl IntoIterator<Item = String>) {
        if let Some(notes) = self.notes {
            notes.lock().infos.extend(infos);
        }
    }

    pub(crate) fn tenant(self) -> &'a Tenant {
        &self.shards.tenant
    }

    pub(crate) fn views(self) -> &'a Views {
        &self.shards.views
    }

    pub(crate) fn limits(self) -> &'a Limits {
        &self.shards.limits
    }

    pub(crate) fn now(self) -> Timestamp {
        self.shards.environment.clock.now()
    }

    pub(crate) fn selection(self, selector: &Selector, range: TimeRange) -> Selection {
        Selection {
            tenant: self.tenant().clone(),
            matchers: selector.matchers.clone(),
            start: range.from,
            end: range.to,
        }
    }

    /// The time up to which the deltas of the tree are complete, for a result that ends at `end`.
    /// `None` if a shard has no watermark yet.
    pub(crate) async fn complete_to(
        self,
        end: Timestamp,
    ) -> Result<Option<Timestamp>, SourceError> {
        let open = self.shards.open().await?;
        Ok(self.shards.complete_to(&open, self.root, end))
    }

    /// Where the tenant's windows and rollups end.
    pub(crate) async fn boundaries(self) -> Result<Boundaries, SourceError> {
        let open = self.shards.open().await?;
        let layouts = open.views.iter().flat_map(|view| view.layouts_with_last_use(self.tenant()));
        let latest = layouts.max_by_key(|(used_at, _)| *used_at);
        let window = latest.map_or(WINDOW, |(_, layout)| layout.window_width());
        Ok(Boundaries { window, cutoffs: open.cutoffs() })
    }
}
