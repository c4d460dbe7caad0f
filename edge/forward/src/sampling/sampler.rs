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
const LOOK_EVERY: Duration = Duration::from_millis(100);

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

    /// Runs until a shutdown is requested and the queue has what all edges have kept by then.
    /// Spans that still wait stay on disk.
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
    /// Keeps the traces of exemplars. The future ends when that is durable, and need not be
    /// awaited.
    pub fn keep_exemplars(
        &self,
        traces: BTreeMap<Tenant, Vec<[u8; 16]>>,
    ) -> BoxFuture<'static, ()> {
        let writes = traces.into_iter().filter_map(|(tenant, traces)| {
            let sampler = self.of(&tenant).filter(|sampler| sampler.policies().config.exemplars)?;
            let decisions =
                traces.into_iter().map(|trace| Decision { trace, threshold: Threshold::NEVER });
            Some(sampler.add_decisions(decisions.collect(), true).map(move |written| {
                written.unwrap_or_else(
                    |error| warn!(%tenant, "the traces of some exemplars are not kept: {error}"),
                );
            }))
        });
        join_all(writes).map(drop).boxed()
    }

    /// Why traces may be incomplete. Anyone can read these, so they name no tenant.
    pub fn problems(&self) -> Vec<&'static str> {
        let samplers = self.all();
        let alone = samplers.iter().any(|sampler| sampler.is_alone()).then_some(exchange::ALONE);
        let evicting = samplers
            .iter()
            .any(|sampler| sampler.has_evicted_lately())
            .then_some(release::EVICTING);
        alone.into_iter().chain(evicting).collect()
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

    /// The sampler of a tenant, if its traces are sampled here.
    pub(crate) fn of(&self, tenant: &Tenant) -> Option<Arc<TenantSampler>> {
        let SamplerOptions { forwarder, access, .. } = &self.environment.options;
        let is_sampled = forwarder.takes(Signal::Traces, tenant, Audience::Sampled)
            && access.tenant_registry().sampling(tenant).is_some();
        is_sampled.then(|| self.get_or_start(tenant))
    }

    fn get_or_start(&self, tenant: &Tenant) -> Arc<TenantSampler> {
        let start = || {
            let (sampler, appends) = TenantSampler::new(tenant.clone(), self.environment.clone());
            let [writing, releasing, exchanging] = [(); 3].map(|()| sampler.clone());
            for task in [
                (
                    "the writer of waiting spans",
                    async move { writing.write(appends).await }.boxed(),
                ),
                (
                    "the release of sampled spans",
                    async move { release::run(&releasing).await }.boxed(),
                ),
                (
                    "the exchange of sampling decisions",
                    async move { exchange::run(&exchanging).await }.boxed(),
                ),
            ] {
                let _ = self.new_tasks.send(task);
            }
            sampler
        };
        self.tenants.lock().entry(tenant.clone()).or_insert_with(start).clone()
    }

    async fn finish(&self, shutdown: Shutdown) {
        shutdown.requested().await;
        let finish = |sampler: Arc<TenantSampler>| async move {
            if sampler.state().waiting.is_active() {
                let until = Some(Instant::now() + LINGER);
                let lags = |state: &State| state.last_in_step < until && state.waiting.is_active();
                while lags(&sampler.state()) {
                    sleep(LOOK_EVERY).await;
                }
                let end = sampler.state().waiting.needed().end;
                sampler.hurry.notify_one();
                while sampler.state().waiting.released < end {
                    sleep(LOOK_EVERY).await;
                }
            }
        };
        join_all(self.all().into_iter().map(finish)).await;
    }

    fn all(&self) -> Vec<Arc<TenantSampler>> {
        self.tenants.lock().values().cloned().collect()
    }
}
