//! Runs a sampler for each tenant that has policies, a sampled destination and spans.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tracing::warn;
use tributary_model::{Signal, Tenant, Threshold};
use tributary_runtime::{Metric, NamedBudget, Shutdown, TaskGroup};

use super::environment::{Environment, SamplerOptions};
use super::record::Decision;
use super::tenant::{State, TenantSampler};
use super::{exchange, release};
use crate::entry::Audience;
use crate::forwarding_service::OpenError;

/// How long a sampler that is stopped goes on, so that the traces that are ending now are decided.
const LINGER: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A task of a tenant's sampler, with its name.
type NewTask = (&'static str, BoxFuture<'static, ()>);

pub struct Sampler {
    handle: SamplerHandle,
    new_tasks: mpsc::UnboundedReceiver<NewTask>,
}

#[derive(Clone)]
pub struct SamplerHandle {
    environment: Arc<Environment>,
    tenants: Arc<Mutex<BTreeMap<Tenant, Arc<TenantSampler>>>>,
    new_tasks: mpsc::UnboundedSender<NewTask>,
}

impl Sampler {
    /// Reads the waiting logs that an earlier process has left.
    pub async fn open(options: SamplerOptions) -> Result<(Self, SamplerHandle), OpenError> {
        let folders = options.files.list(&options.dir).await?;
        let (tasks_in, new_tasks) = mpsc::unbounded_channel();
        let environment = Arc::new(Environment::new(options));
        let handle = SamplerHandle { environment, tenants: Arc::default(), new_tasks: tasks_in };
        for name in folders {
            if let Ok(tenant) = Tenant::new(&name) {
                handle.get_or_start(&tenant).log().await?;
            }
        }
        Ok((Sampler { handle: handle.clone(), new_tasks }, handle))
    }

    /// Runs the samplers of all tenants. After a shutdown is requested, it goes on until the
    /// forwarding queue has the spans of the traces that any edge has kept by then. Spans that
    /// still wait for a decision stay on disk.
    pub fn run(mut self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut tasks = TaskGroup::default();
            let mut finished = Box::pin(self.handle.finish(shutdown));
            loop {
                tokio::select! {
                    biased;
                    Some((name, task)) = self.new_tasks.recv() => tasks.spawn_endless(name, task),
                    failure = tasks.failed() => failure.escalate(),
                    () = &mut finished => return,
                }
            }
        })
    }
}

impl SamplerHandle {
    /// Records the decision to keep these traces, to which exemplars link. The future ends when the
    /// decisions are durable, and need not be awaited.
    pub fn keep_exemplars(
        &self,
        traces: BTreeMap<Tenant, Vec<[u8; 16]>>,
    ) -> BoxFuture<'static, ()> {
        let mut writes = Vec::new();
        for (tenant, traces) in traces {
            let Some(sampler) = self.for_tenant(&tenant) else { continue };
            if !sampler.policies().config.exemplars {
                continue;
            }
            let decisions = traces
                .into_iter()
                .map(|trace| Decision { trace, threshold: Threshold::NEVER })
                .collect();
            writes.push(sampler.add_decisions(decisions, true).map(move |written| {
                if let Err(error) = written {
                    warn!(%tenant, "the traces of some exemplars are not kept: {error}");
                }
            }));
        }
        join_all(writes).map(drop).boxed()
    }

    /// The current reasons why sampled traces may be incomplete. Anyone can read them, so they name
    /// no tenant.
    pub fn problems(&self) -> Vec<&'static str> {
        let samplers = self.all();
        let mut problems = Vec::new();
        if samplers.iter().any(|sampler| sampler.is_alone()) {
            problems.push(exchange::ALONE);
        }
        if samplers.iter().any(|sampler| sampler.has_evicted_lately()) {
            problems.push(release::EVICTING);
        }
        problems
    }

    pub fn collect(&self) -> Vec<Metric> {
        self.all().iter().flat_map(|sampler| sampler.collect()).collect()
    }

    /// Returns the sampler's budgets, once it samples the traces of a tenant.
    pub fn budgets(&self) -> Vec<NamedBudget> {
        if self.all().is_empty() {
            return Vec::new();
        }
        vec![self.environment.large_requests.named("tail_sampling_large_requests")]
    }

    /// Returns a tenant's sampler, which is started if necessary. Returns `None` if this edge does
    /// not sample the tenant's traces.
    pub(crate) fn for_tenant(&self, tenant: &Tenant) -> Option<Arc<TenantSampler>> {
        let SamplerOptions { forwarder, access, .. } = &self.environment.options;
        let is_sampled = forwarder.takes(Signal::Traces, tenant, Audience::Sampled)
            && access.tenant_registry().sampling(tenant).is_some();
        if is_sampled { Some(self.get_or_start(tenant)) } else { None }
    }

    fn get_or_start(&self, tenant: &Tenant) -> Arc<TenantSampler> {
        self.tenants
            .lock()
            .entry(tenant.clone())
            .or_insert_with(|| self.start_tenant(tenant))
            .clone()
    }

    fn start_tenant(&self, tenant: &Tenant) -> Arc<TenantSampler> {
        let (sampler, appends) = TenantSampler::new(tenant.clone(), self.environment.clone());
        let writing = sampler.clone();
        let releasing = sampler.clone();
        let exchanging = sampler.clone();
        for task in [
            ("the writer of waiting spans", async move { writing.write(appends).await }.boxed()),
            ("the release of sampled spans", async move { release::run(&releasing).await }.boxed()),
            (
                "the exchange of sampling decisions",
                async move { exchange::run(&exchanging).await }.boxed(),
            ),
        ] {
            let _ = self.new_tasks.send(task);
        }
        sampler
    }

    async fn finish(&self, shutdown: Shutdown) {
        shutdown.requested().await;
        join_all(self.all().into_iter().map(finish_tenant)).await;
    }

    fn all(&self) -> Vec<Arc<TenantSampler>> {
        self.tenants.lock().values().cloned().collect()
    }
}

async fn finish_tenant(sampler: Arc<TenantSampler>) {
    if sampler.state().waiting.is_active() {
        let until = Some(Instant::now() + LINGER);
        let lags = |state: &State| state.last_in_step < until && state.waiting.is_active();
        while lags(&sampler.state()) {
            sleep(POLL_INTERVAL).await;
        }
        let end = sampler.state().waiting.needed().end;
        sampler.hurry.notify_one();
        while sampler.state().waiting.released < end {
            sleep(POLL_INTERVAL).await;
        }
    }
}
