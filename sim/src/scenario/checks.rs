//! Looks at the nodes during the faults and after them, and hands what it sees to the invariants.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_oracle::WINDOW_MS;
use tributary_store::{StoreHandle, View};

use super::world::World;
use crate::clock::now_ms;
use crate::cluster::{EdgeNode, GRACE, Life};
use crate::invariants::{self, Counted, Healed, RECOVERY, Violation, violated};
use crate::oracle::{HeldMetrics, Tally, tally_of};
use crate::plan::Fault;
use crate::random::{between, one_in, one_of, pause};

/// How long requests that the faults have delayed may still take effect, such as a drain or the
/// replacement of a core.
const AFTERMATH: Duration = Duration::from_secs(5);

impl World {
    /// Checks the invariants of safety until one is violated.
    pub(super) async fn watch(&self) -> Result<(), Violation> {
        let mut registry_versions = BTreeMap::new();
        let are_disks_sound =
            !self.plan.has(Fault::CoreDiskErrors) && !self.plan.has(Fault::Losses);
        loop {
            pause(20..200).await;
            self.check()?;
            if are_disks_sound {
                for core in self.cores.all.iter().filter_map(|core| core.machine.life()) {
                    let id = core.cluster.id();
                    let version = core.cluster.access().tenant_registry().version;
                    if let Some(before) =
                        registry_versions.insert(id, version).filter(|before| *before > version)
                    {
                        return violated(
                            "revoked API keys stay revoked",
                            format!("core {id} goes back from version {before} to {version}"),
                        );
                    }
                }
            }
            // With several cores, one may not yet have applied what another has acknowledged.
            let shard = one_of(0..self.plan.shards);
            let views = || {
                let core =
                    self.cores.all[0].machine.life().filter(|core| core.cluster.is_alone())?;
                Some(
                    core.cluster
                        .store()
                        .views()
                        .into_iter()
                        .filter(|view| view.shard().0 == shard)
                        .collect(),
                )
            };
            if one_in(20) && !self.plan.has(Fault::CoreDiskErrors) && !self.plan.restores() {
                self.check_views(views).await?;
            }
        }
    }

    /// Waits until the cluster has healed, restarts the edges to check what they remember, and then
    /// checks the final result.
    pub(super) async fn heal(&self) -> Result<(), Violation> {
        self.trace.fault("all faults are over");
        self.clients.edges.iter().for_each(|edge| edge.clock.step_to(0));
        self.clients.calm_down();
        self.cores.settle().await;
        sleep(AFTERMATH).await;
        self.cores.settle().await;
        let settled_ms = now_ms();
        invariants::clients_get_through(self.clients.are_done(RECOVERY).await.err().unwrap_or(0))?;
        for edge in 0..self.clients.edges.len() {
            for _ in 0..between(0..4) {
                self.ask_again(edge).await?;
            }
        }
        let lives = [self.life_of(0).await?, self.life_of(1).await?];
        self.check_counts(&lives).await?;
        for edge in &self.clients.edges {
            invariants::acked_is_forwarded(edge.region, &edge.destination).await?;
        }
        let registries = || {
            let of_cores =
                self.cores.in_use().map(|core| core.handle().cluster.access().tenant_registry());
            of_cores.chain(lives.iter().map(|life| life.access.tenant_registry())).collect()
        };
        invariants::registries_agree(registries, self.promised.take()).await?;
        for core in self.cores.in_use() {
            if let Some(problem) =
                core.handle().cluster.metadata().backup.verification.problems.first()
            {
                return violated("the backup is intact", problem);
            }
        }
        // A restore repeats the last evaluations, and a rebuild may lose their samples.
        if self.plan.has(Fault::Rules) && !self.plan.restores() {
            let delivered = self.observed.delivered.clone();
            self.cores
                .call(|core| {
                    invariants::rules_run_once(core, delivered, (self.began_ms, settled_ms))
                })
                .await
                .expect("the cores run")?;
        }
        Ok(())
    }

    async fn check_counts(&self, lives: &[Life]) -> Result<(), Violation> {
        let oracle = &self.clients.oracle;
        let last = oracle.borrow().greatest_tally().windows().pop_last();
        let complete_to_ms = last.map_or(0, |end| end.0);
        let live = lives.iter().map(|life| life.producer).collect();
        let healed =
            Healed { complete_to_ms, live, flushed_at_ms: all_flushed_at_ms(complete_to_ms) };
        for core in self.cores.in_use() {
            invariants::heals(&core.handle(), &healed).await?;
        }
        for (edge, life) in self.clients.edges.iter().zip(lives) {
            invariants::journal_is_let_go(edge.region, life.handle.metrics()).await?;
        }
        let stores =
            Vec::from_iter(self.cores.in_use().map(|core| core.handle().cluster.store().clone()));
        invariants::replicas_are_alike(&stores).await?;
        let mut held = Tally::default();
        for replica in 0..stores.len().min(3) {
            held =
                self.check_views(|| Some(replicas(&stores, replica))).await?.expect("all are up");
            if !self.observed.is_damage_told() {
                invariants::exactly_once(&held, &oracle.borrow())?;
                invariants::aggregates_are_sums(&replicas(&stores, replica)).await?;
            }
        }
        let exact = if self.plan.has(Fault::JournalDamage) {
            held
        } else {
            oracle.borrow().exact_tally(&held)
        };
        for core in self.cores.in_use() {
            invariants::closed_refuses_batches(&self.observed, core.handle().cluster.store())
                .await?;
            invariants::promql_agrees(core.handle().series, &exact, complete_to_ms).await?;
        }
        Box::pin(self.check_metrics(&stores, complete_to_ms)).await?;
        // A damaged record may have had the batch of an aggregate, or that of one of its members.
        if !self.observed.is_damage_told() {
            Box::pin(self.check_rates(&stores, &exact, complete_to_ms)).await?;
        }
        Ok(())
    }

    /// Checks the samples and the OTLP deltas of replicas that are alike, and queries every core.
    async fn check_metrics(
        &self,
        stores: &[StoreHandle],
        complete_to_ms: i64,
    ) -> Result<(), Violation> {
        let mut held = HeldMetrics::default();
        for view in replicas(stores, 0) {
            let content = view.content().await;
            held.add(&content.map_err(|error| invariants::stays_readable(view.shard(), &error))?);
        }
        let samples = held.samples.len();
        self.trace.event(format_args!("{samples} samples, {} deltas are there", held.deltas.len()));
        if !self.observed.is_damage_told() {
            invariants::metrics_count_once(&held, &self.clients.metrics_oracle.borrow())?;
        }
        for core in self.cores.in_use() {
            invariants::metric_rates_are_exact(core.handle().series, &held, complete_to_ms).await?;
        }
        Ok(())
    }

    /// Checks some shards once, and returns their content. Returns `None` if the core went down
    /// meanwhile.
    async fn check_views(
        &self,
        views: impl Fn() -> Option<Vec<View>>,
    ) -> Result<Option<Tally>, Violation> {
        self.observed.check()?;
        let oracle = &self.clients.oracle;
        // Everything that was known before the views are taken must show in them: no waiting
        // between.
        let acked = self.observed.acked();
        let closed = self.observed.closed();
        let Some(taken) = views() else { return Ok(None) };
        let taken: Vec<_> = taken.into_iter().map(|view| (view.shard(), view)).collect();
        let covered: Vec<_> = taken
            .iter()
            .map(|(shard, view)| {
                let complete_to_ms = view.completeness().complete_to_ms.unwrap_or(i64::MIN);
                (complete_to_ms, oracle.borrow().covered_tally(*shard, complete_to_ms))
            })
            .collect();
        let mut all = Tally::default();
        for ((shard, view), (complete_to_ms, covered)) in taken.iter().zip(covered) {
            let content = match view.content().await {
                Ok(content) => content,
                Err(error) if views().is_some() => {
                    return Err(invariants::stays_readable(*shard, &error));
                }
                Err(_) => return Ok(None),
            };
            let held = tally_of(&content);
            all.merge(&held);
            invariants::closed_is_not_live(&closed, *shard, view)?;
            let metrics = HeldMetrics::of(&content);
            invariants::metrics_were_sent(&metrics, &self.clients.metrics_oracle.borrow())?;
            if let Some((acked_spans, acked_metrics)) = acked.get(shard) {
                invariants::acked_batches_stay(*shard, &held, acked_spans)?;
                invariants::acked_metrics_stay(*shard, &metrics, acked_metrics)?;
            }
            if !self.plan.has(Fault::JournalDamage) {
                invariants::completeness_covers(*shard, complete_to_ms, &held, &covered)?;
            }
        }
        invariants::repeats_count_once(&all, &oracle.borrow())?;
        invariants::at_most_once(&all, &oracle.borrow())?;
        invariants::refused_leaves_no_trace(&all, &oracle.borrow())?;
        self.trace.event(format_args!("{} spans are there", all.total().count));
        Ok(Some(all))
    }

    /// Waits until the edge has started.
    async fn life_of(&self, edge: usize) -> Result<Life, Violation> {
        let began = Instant::now();
        loop {
            self.observed.check()?;
            match self.clients.life(edge) {
                Some(life) => return Ok(life),
                None if began.elapsed() > RECOVERY => break,
                None => pause(1..100).await,
            }
        }
        Err(invariants::does_not_recover(self.clients.edges[edge].region))
    }

    /// Cuts an edge's power once more, and resends all requests that it must remember.
    async fn ask_again(&self, edge: usize) -> Result<(), Violation> {
        let EdgeNode { region, machine, .. } = &self.clients.edges[edge];
        machine.lose_power();

        machine.come_up();
        let life = self.life_of(edge).await?;
        let remembered = self.clients.remembered_by(edge);
        self.trace.event(format_args!("{region}: {} requests once more", remembered.len()));
        for exporter in remembered {
            let before = Counted::by(life.handle.metrics());
            let answer = exporter.send_again(&self.clients, &life).await?;
            let after = Counted::by(life.handle.metrics());
            let request = exporter.number();
            if !self.plan.has(Fault::JournalDamage) {
                invariants::memory_survives(request, region, &answer, before, after)?;
            }
        }
        Ok(())
    }
}

/// One replica of each shard.
fn replicas(cores: &[StoreHandle], number: usize) -> Vec<View> {
    let mut views: Vec<_> = cores.iter().flat_map(StoreHandle::views).collect();
    views.sort_by_key(View::shard);
    let of_shards = views.chunk_by(|a, b| a.shard() == b.shard());
    of_shards.map(|replicas| replicas[number].clone()).collect()
}

/// When all accepted spans are flushed, in the world's time: with the last window, or with the next
/// one if they came late. One more window allows for the clock skew of the edges.
fn all_flushed_at_ms(last_window_ms: i64) -> i64 {
    now_ms().max(last_window_ms) + GRACE.as_millis() as i64 + 2 * WINDOW_MS
}
