//! The label sets of each tenant in the whole cluster: their limits, and the report about them.
//!
//! A shard cannot enforce a limit, since what it remembers of active series differs between its
//! replicas. So the leader of the cluster metadata has the label sets of the day counted, and puts
//! restrictions into the tenant registry, which the edges apply (decision 0091).

pub(crate) mod metrics;
mod report;
mod restrictions;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};
use tributary_access::{RegistryChange, Restrictions};
use tributary_admin_proto::CardinalityReport;
use tributary_metadata::MetadataCommand;
use tributary_model::Tenant;
use tributary_proto::link::{CountLabelSets, LabelSetCounts, Levels, TenantCounts};
use tributary_query::source::SourceError;
use tributary_raft::Cluster;
use tributary_reader::Reader;
use tributary_runtime::Metric;
use tributary_store::View;
use tributary_time::{Millis, Timestamp};

use self::report::Reporter;
pub(crate) use self::restrictions::MAX_HONEST_NAMES;
use self::restrictions::restrictions;
use crate::usage::{UsageService, ask_others};

const MIN_PAUSE: Duration = Duration::from_secs(10);
const MAX_PAUSE: Duration = Duration::from_secs(120);
/// After counting the label sets of all tenants, the task sleeps this many times as long as the
/// counting took, within `MIN_PAUSE` and `MAX_PAUSE`.
const PAUSE_FACTOR: u32 = 100;
/// A count of label sets that has not covered each shard exactly once is discarded, unless this
/// many in a row were inexact.
const MAX_INEXACT: u32 = 3;
/// How many sampling probabilities of a tenant the edges have to ignore before its queries warn. One
/// request of a stranger usually has fewer spans.
const MANY_IGNORED_WEIGHTS: u64 = 100;
/// The least interval at which all cores are asked for these numbers.
const USAGE_INTERVAL: Duration = Duration::from_secs(30);

type Counts = BTreeMap<String, TenantCounts>;

pub struct Cardinality {
    cluster: Cluster,
    series: Reader,
    usage: Arc<UsageService>,
    /// The latest counts of each tenant's label sets. They are empty unless this core leads the
    /// cluster metadata.
    latest: Mutex<Arc<Counts>>,
}

impl Cardinality {
    pub(crate) fn new(cluster: Cluster, series: Reader, usage: Arc<UsageService>) -> Self {
        Cardinality { cluster, series, usage, latest: Mutex::default() }
    }

    /// Reports a tenant's label sets of today, compared with yesterday. Each list has its
    /// `max_rows` largest rows.
    pub async fn report(&self, tenant: &Tenant, max_rows: usize) -> CardinalityReport {
        let now = self.cluster.now();
        let count = async |day: Timestamp| {
            let request = CountLabelSets { day_ms: day.as_ms(), tenant: Some(tenant.to_string()) };
            let (mut counts, is_exact) = self.count(request).await;
            (counts.remove(tenant.as_str()).unwrap_or_default(), is_exact)
        };
        let (today, is_today_exact) = count(now).await;
        let (yesterday, is_yesterday_exact) = count(now - Millis::DAY).await;
        let registry = &self.cluster.access().tenant_registry();
        let reporter = Reporter { tenant, registry, naming: self.series.naming(), max_rows };
        let is_exact = is_today_exact && is_yesterday_exact;
        CardinalityReport { is_exact, ..reporter.report(today, yesterday) }
    }

    /// Counts the label sets of all tenants to which the limit `label_sets` applies. Also returns
    /// whether each shard was counted once, which is not so while leaders change.
    pub(crate) async fn count_today(&self) -> (Counts, bool) {
        self.count(CountLabelSets { day_ms: self.cluster.now().as_ms(), tenant: None }).await
    }

    pub(crate) fn latest(&self) -> Arc<Counts> {
        self.latest.lock().clone()
    }

    /// Counts the label sets in the shards that this core leads. A shard that cannot be read is not
    /// listed in the response.
    pub(crate) async fn count_here(&self, request: &CountLabelSets) -> LabelSetCounts {
        let mut response = LabelSetCounts::default();
        for view in self.cluster.store().views() {
            if self.cluster.leader(view.shard()) != Some(self.cluster.id()) {
                continue;
            }
            match self.count_shard(&view, request, &mut response.tenants).await {
                Ok(()) => response.shards.push(view.shard().0.into()),
                Err(error) => warn!(%error, "the label sets of a shard cannot be counted"),
            }
        }
        response
    }

    /// Periodically counts the tenants' label sets, and updates the restrictions on new label sets
    /// that the edges enforce. It does so only while this core leads the cluster metadata.
    pub(crate) async fn run(&self) -> Infallible {
        let mut pause = MIN_PAUSE;
        let mut inexact = 0;
        let mut with_ignored_weights = BTreeSet::new();
        let mut usage_read_at = Instant::now();
        loop {
            sleep(pause).await;
            pause = MIN_PAUSE;
            if !self.cluster.leads_metadata() {
                *self.latest.lock() = Arc::default();
                continue;
            }
            let began = Instant::now();
            let (counts, is_exact) = self.count_today().await;
            pause = (PAUSE_FACTOR * began.elapsed()).clamp(MIN_PAUSE, MAX_PAUSE);
            if usage_read_at.elapsed() >= USAGE_INTERVAL {
                with_ignored_weights = self.with_ignored_weights().await;
                usage_read_at = Instant::now();
            }
            inexact = if is_exact { 0 } else { inexact + 1 };
            if is_exact || inexact >= MAX_INEXACT {
                self.restrict(&counts, &with_ignored_weights).await;
                *self.latest.lock() = Arc::new(counts);
            }
        }
    }

    pub(crate) fn collect(&self) -> Vec<Metric> {
        let registry = self.cluster.access().tenant_registry();
        metrics::collect(&self.latest(), &registry, self.series.naming())
    }

    async fn count(&self, request: CountLabelSets) -> (Counts, bool) {
        let own = Box::pin(self.count_here(&request));
        let (others, own) = tokio::join!(ask_others(&self.cluster, &request), own);
        let mut counts = Counts::new();
        let mut shards = Vec::new();
        for response in others.into_iter().chain([own]) {
            shards.extend(response.shards);
            for (tenant, part) in response.tenants {
                counts.entry(tenant).or_default().add(&part, 1.0);
            }
        }
        shards.sort_unstable();
        (counts, shards.into_iter().eq(0..self.cluster.store().shards().into()))
    }

    async fn count_shard(
        &self,
        view: &View,
        request: &CountLabelSets,
        counts: &mut Counts,
    ) -> Result<(), SourceError> {
        for tenant in view.tenants() {
            let counts = counts.entry(tenant.to_string()).or_default();
            let day = Timestamp::from_ms(request.day_ms);
            if request.tenant.is_none() {
                tributary_reader::count_limited(view, &tenant, day, counts).await?;
            } else if request.tenant() == tenant.as_str() {
                self.series.count_all(view, &tenant, day, counts).await?;
            }
        }
        Ok(())
    }

    /// The tenants with many spans whose sampling probability the edges have ignored lately.
    async fn with_ignored_weights(&self) -> BTreeSet<String> {
        if self.cluster.membership().level < Levels::LIMITED_WEIGHTS {
            return BTreeSet::new();
        }
        let mut usage = self.usage.get().await;
        usage.retain(|_, by_node| {
            let ignored = by_node.iter().map(|used| used.ignored_weights);
            ignored.fold(0, u64::saturating_add) >= MANY_IGNORED_WEIGHTS
        });
        usage.into_keys().collect()
    }

    async fn restrict(&self, counts: &Counts, with_ignored_weights: &BTreeSet<String>) {
        let registry = self.cluster.access().tenant_registry();
        let counted = counts.keys().filter_map(|name| Tenant::new(name).ok());
        let nothing = TenantCounts::default();
        for tenant in counted.chain(registry.restrictions.keys().cloned()).collect::<BTreeSet<_>>()
        {
            let before = registry.restrictions.get(&tenant).cloned().unwrap_or_default();
            let counts = counts.get(tenant.as_str()).unwrap_or(&nothing);
            let restrictions = Restrictions {
                has_ignored_weights: with_ignored_weights.contains(tenant.as_str()),
                ..restrictions(&tenant, counts, &registry)
            };
            if restrictions == before {
                continue;
            }
            if restrictions.is_full && !before.is_full {
                warn!(%tenant, "a tenant has reached its daily limit of label sets, so new label sets lose their span names and dimensions");
            }
            for (service, labels) in &restrictions.labels {
                if before.labels.get(service) != Some(labels) {
                    warn!(%tenant, service, ?labels, "a service has too many label sets today, so these labels lose their rare new values");
                }
            }
            let change = RegistryChange::SetRestrictions { tenant, restrictions };
            if let Err(error) = self.cluster.change(MetadataCommand::ChangeRegistry(change)).await {
                debug!(%error, "the restrictions of a tenant cannot be changed now");
            }
        }
    }
}
