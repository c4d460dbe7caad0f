//! All shards at the beginning of a query: a snapshot of those that this core reads, and what other
//! cores have reported about the rest.

use std::sync::{Arc, OnceLock};

use tokio::sync::OnceCell;
use tracing::instrument;
use tributary_model::Tenant;
use tributary_proto::{FoundNodes, OtherNodes, ShardId};
use tributary_query::Warning;
use tributary_query::report::TARGET;
use tributary_query::source::SourceError;
use tributary_store::{RetentionCutoffs, ShardFailure, TenantContent, TimeRange, View};
use tributary_time::Timestamp;

use super::remote::{RemoteShards, encode};
use super::watermarks::{AwaitedData, Watermarks};
use crate::environment::Environment;
use crate::messages::answers::ShardState;
use crate::messages::requests::write_open;
use crate::reading::{present_bounds, used_bounds};
use crate::sums::deleted::DeletedServices;

/// Which core reads a shard.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Placement {
    /// This core reads all shards that it can, and asks others only for the rest.
    Near,
    /// The leader of each shard reads it, so that all cores work.
    Shared,
}

pub(crate) struct OpenShards {
    pub(crate) views: Vec<View>,
    pub(crate) remote: Vec<RemoteShards>,
    /// The number of shards in the cluster.
    pub(crate) shard_count: u16,
    pub(crate) watermarks: Watermarks,
    pub(crate) opened_at: Timestamp,
    /// The warnings about shards that are damaged or may be lagging.
    pub(crate) warnings: Vec<Warning>,
    /// The problem if some shard cannot be read at all, because no core that has it responds.
    pub(crate) unreachable: Option<String>,
    tenant: Tenant,
    /// What the tenant has in each of the `views`.
    contents: OnceCell<Vec<Option<TenantContent>>>,
    cutoffs: OnceLock<RetentionCutoffs>,
    bounds_ns: OnceLock<Arc<[u64]>>,
    deletes: OnceLock<Vec<DeletedServices>>,
}

impl OpenShards {
    #[instrument(target = TARGET, name = "open", level = "debug", skip_all)]
    pub(crate) async fn open(
        environment: &Environment,
        tenant: &Tenant,
        awaited: &AwaitedData,
        placement: Placement,
    ) -> Result<Self, SourceError> {
        let Environment { store, others, clock, .. } = environment;
        let opened_at = clock.now();
        // This comes before the views are taken, so that none is from the time when its replica
        // still lagged.
        let mut elsewhere = others.as_ref().map(|others| others.elsewhere()).unwrap_or_default();
        let (mut views, mut failed) = store.views_and_failures();
        let mut remote = Vec::new();
        let mut found = FoundNodes::default();
        if let Some(others) = others {
            // A replica may have been deleted in between.
            let lacks_view =
                |shard: &ShardId| views.binary_search_by_key(shard, View::shard).is_err();
            elsewhere.extend((0..store.shards()).map(ShardId).filter(lacks_view));
            elsewhere.sort_unstable();
            elsewhere.dedup();
            found = find_cores(&**others, elsewhere, tenant, awaited, placement).await;
            for response in std::mem::take(&mut found.parts) {
                remote.push(RemoteShards::new(others, response)?);
            }
        }
        let is_ours = |shard| !remote.iter().any(|core| core.shards.contains(&shard));
        views.retain(|view| is_ours(view.shard()));
        failed.retain(|failure| is_ours(failure.shard));
        let (warnings, unreachable) = problems(&views, &failed, &found);
        let own = views.iter().map(|view| awaited.relevant(&view.completeness()));
        let reported = remote.iter().flat_map(|core| &core.states);
        let mut watermarks =
            Watermarks::from_shards(own.chain(reported.map(|state| state.completeness.clone())));
        let mut sources = environment.facts.held_sources();
        sources.retain(|source, _| !awaited.not_awaited.contains(source));
        watermarks.overdue.append(&mut sources);
        Ok(OpenShards {
            views,
            remote,
            shard_count: store.shards(),
            watermarks,
            opened_at,
            warnings,
            unreachable,
            tenant: tenant.clone(),
            contents: OnceCell::new(),
            cutoffs: OnceLock::new(),
            bounds_ns: OnceLock::new(),
            deletes: OnceLock::new(),
        })
    }

    /// Opens the shards without waiting for any data. Fails unless all of them are current.
    pub(crate) async fn open_all(
        environment: &Environment,
        tenant: &Tenant,
    ) -> Result<Self, SourceError> {
        let awaited = AwaitedData { requested_to: Timestamp::MIN, ..AwaitedData::ALL };
        let open = OpenShards::open(environment, tenant, &awaited, Placement::Near).await?;
        match open.unreachable.clone().or(open.warnings.first().map(Warning::to_string)) {
            Some(problem) => Err(SourceError::Store(problem)),
            None => Ok(open),
        }
    }

    /// The shards of this core in which the tenant has wanted data.
    pub(super) async fn views_with(&self, is_wanted: impl Fn(&TenantContent) -> bool) -> Vec<View> {
        let contents = self.contents.get_or_init(|| async {
            let mut contents = Vec::with_capacity(self.views.len());
            for view in &self.views {
                contents.push(view.tenant_content(&self.tenant).await);
            }
            contents
        });
        let with_contents = self.views.iter().zip(contents.await);
        with_contents
            .filter(|(_, content)| content.as_ref().is_some_and(&is_wanted))
            .map(|(view, _)| view.clone())
            .collect()
    }

    /// The tenant's latest retention cutoffs. Shards receive new ones one after the other.
    pub(crate) fn cutoffs(&self) -> RetentionCutoffs {
        *self.cutoffs.get_or_init(|| {
            let own = self.views.iter().map(|view| view.cutoffs(&self.tenant));
            let reported = self.states().map(|state| state.cutoffs);
            own.chain(reported).max_by_key(|cutoffs| cutoffs.raw).unwrap_or_default()
        })
    }

    /// The tenant's present bucket bounds: the configured ones, or those with which its edges send.
    pub(crate) fn bounds_ns(&self, environment: &Environment) -> Arc<[u64]> {
        let bounds_ns = self.bounds_ns.get_or_init(|| {
            let configured = environment.configured_bounds_ns(&self.tenant);
            configured.unwrap_or_else(|| present_bounds(self.used_bounds())).into()
        });
        Arc::clone(bounds_ns)
    }

    /// Whether the tenant has ever sent deltas.
    pub(crate) fn has_deltas(&self) -> bool {
        self.used_bounds().next().is_some()
    }

    /// A number that changes when late spans or a delete change the tenant's past. `None` if a shard
    /// does not tell.
    pub(crate) fn history_revision(&self) -> Option<u64> {
        let own = self.views.iter().map(|view| Some(view.history_revision(&self.tenant)));
        let mut all = own.chain(self.states().map(|state| state.history_revision));
        let sum = all.try_fold(0u64, |sum, revision| Some(sum.wrapping_add(revision?)));
        sum.filter(|_| self.warnings.is_empty())
    }

    /// Whether a core of release 0.2.0 or earlier reads some of the shards.
    pub(crate) fn has_older_cores(&self) -> bool {
        self.states().any(|state| state.history_revision.is_none())
    }

    /// The tenant's deletes of spans.
    pub(crate) fn deletes(&self) -> &[DeletedServices] {
        self.deletes.get_or_init(|| {
            let reported = self.states().flat_map(|state| &state.deletes);
            DeletedServices::from_shards(&self.views, reported, &self.tenant, TimeRange::ALL)
        })
    }

    fn used_bounds(&self) -> impl Iterator<Item = (Timestamp, &[u64])> {
        let own = self.views.iter().flat_map(|view| used_bounds(view, &self.tenant));
        let reported = self.states().flat_map(|state| &state.bounds);
        own.chain(reported.map(|(used_at, bounds)| (*used_at, &bounds[..])))
    }

    fn states(&self) -> impl Iterator<Item = &ShardState> {
        self.remote.iter().flat_map(|core| &core.states)
    }
}

/// Finds the cores that read shards for this one. `elsewhere` are those that it cannot read itself.
async fn find_cores(
    others: &dyn OtherNodes,
    mut elsewhere: Vec<ShardId>,
    tenant: &Tenant,
    awaited: &AwaitedData,
    placement: Placement,
) -> FoundNodes {
    if elsewhere.is_empty() && placement == Placement::Near {
        return FoundNodes::default();
    }
    let request = encode(write_open(tenant, awaited));
    let mut leaders = Vec::new();
    if placement == Placement::Shared {
        leaders = others.share(request.clone()).await;
        elsewhere.retain(|shard| !leaders.iter().any(|core| core.shards.contains(shard)));
    }
    let mut found = others.find(elsewhere, request).await;
    leaders.append(&mut found.parts);
    FoundNodes { parts: leaders, ..found }
}

/// Returns [`OpenShards::warnings`] and [`OpenShards::unreachable`].
fn problems(
    views: &[View],
    failed: &[ShardFailure],
    FoundNodes { missing, reason, .. }: &FoundNodes,
) -> (Vec<Warning>, Option<String>) {
    let mut warnings = Vec::new();
    let mut unreachable = None;
    for failure in failed {
        warnings.push(Warning::incomplete(format!(
            "the data of a shard is missing from this answer: {failure}"
        )));
    }
    for &shard in missing {
        if views.iter().any(|view| view.shard() == shard) {
            warnings.push(Warning::incomplete(format!(
                "shard {shard} may lack its latest data: this core is lagging, and no other core answers ({reason})"
            )));
        } else if !failed.iter().any(|failure| failure.shard == shard) {
            unreachable.get_or_insert_with(|| {
                format!(
                    "no core that has shard {shard} answers ({reason}): start the cores that are down"
                )
            });
        }
    }
    (warnings, unreachable)
}
