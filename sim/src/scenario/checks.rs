//! Looks at the nodes after the faults, and hands what it sees to the invariants.

use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_backup::Bucket;
use tributary_model::Tenant;
use tributary_rules::Gap;
use tributary_store::{StoreHandle, View};
use tributary_time::{Millis, Timestamp};

use super::world::{TEAMS, World};
use crate::clock::now;
use crate::cluster::{CoreNode, EdgeNode, GRACE, RunningEdge};
use crate::invariants::{self, AllowedLosses, Counted, Healed, RECOVERY, Violation};
use crate::oracle::{HeldMetrics, Tally, WINDOW, in_regions, tally_of};
use crate::plan::Fault;
use crate::random::{between, one_in, pause};

/// How long requests that the faults have delayed may still take effect, such as a drain or the
/// replacement of a core.
const AFTERMATH: Duration = Duration::from_secs(5);
/// How long after a restore the rules and their alert are checked again, and then for how long.
const RULES_PERIOD: Millis = Millis::from_secs(20);
/// The network latency from which the queries of a rule group can take half of its interval of 2 s.
const SLOW_RULES_LATENCY: Duration = Duration::from_millis(50);
/// How long a slow rule group may take to recover. It catches up slowly, and tries that for a
/// minute before it skips timestamps.
const SLOW_RULES_RECOVERY: Duration = Duration::from_secs(120);

impl World {
    /// Checks that the cluster heals by itself. Only then do nodes restart, since a restart would
    /// cure whatever is stuck. The final checks see what the faults have left on the disks.
    pub(super) async fn heal(&self) -> Result<(), Violation> {
        self.trace.fault("all faults are over");
        for edge in &self.clients.edges {
            edge.clock.step_to(Millis::ZERO);
        }
        self.clients.calm_down();
        self.cores.finish_rebuilds().await;
        self.cores.settle().await;
        sleep(AFTERMATH).await;
        Box::pin(self.check_recovery()).await?;

        for CoreNode { machine, .. } in self.cores.in_use().filter(|_| one_in(2)) {
            self.trace.fault(format_args!("{} restarts", machine.name));
            machine.lose_power();
            machine.come_up();
        }
        self.cores.settle().await;
        for edge in 0..self.clients.edges.len() {
            if self.plan.has(Fault::Tenants) {
                self.restart_offline(edge).await?;
            }
            for _ in 0..between(0..4) {
                self.ask_again(edge).await?;
            }
        }
        let complete_to = Box::pin(self.check_recovery()).await?;
        self.check_counts(complete_to).await
    }

    /// Checks that every part works without being restarted. Returns the time up to which all
    /// shards are complete.
    async fn check_recovery(&self) -> Result<Timestamp, Violation> {
        self.cores.settle().await;
        let settled = now();
        invariants::clients_get_through(self.clients.are_done(RECOVERY).await.err().unwrap_or(0))?;
        let lives = [self.life_of(0).await?, self.life_of(1).await?];
        let last = self.clients.oracle.borrow().greatest_tally().windows().pop_last();
        let complete_to = last.map_or(Timestamp::EPOCH, |end| Timestamp::from_ms(end.0));
        let live = lives.iter().map(|life| life.producer).collect();
        let healed = Healed { complete_to, live, flushed_at: all_flushed_at(complete_to) };
        for core in self.cores.in_use() {
            invariants::heals(&core.handle(), &healed, &self.observed).await?;
        }
        for (edge, life) in self.clients.edges.iter().zip(&lives) {
            invariants::journal_is_let_go(edge.region, life.handle.metrics()).await?;
            invariants::acked_is_forwarded(edge.region, &edge.destination).await?;
        }
        let registries = || {
            let core_registries =
                self.cores.in_use().map(|core| core.handle().cluster.access().tenant_registry());
            core_registries.chain(lives.iter().map(|life| life.access.tenant_registry())).collect()
        };
        let promised = self.promised.borrow().clone();
        invariants::registries_agree(registries, &promised).await?;
        if self.plan.has(Fault::Rules) {
            Box::pin(self.check_rules(settled)).await?;
        }
        if self.cores.surroundings.backup().is_some()
            && !self.observed.destructive_faults().has_lost_objects
        {
            self.cores.await_backup().await;
        }
        Ok(complete_to)
    }

    /// Restarts an edge while it reaches no core. It has to know what it has learnt of tenants and
    /// API keys.
    async fn restart_offline(&self, edge: usize) -> Result<(), Violation> {
        let machine = &self.clients.edges[edge].machine;
        let blocked = &self.cores.surroundings.network.blocked;
        self.trace.fault(format_args!("{} restarts offline", machine.name));
        blocked.lock().extend(self.cores.in_use().map(|core| (machine.ip, core.machine.ip)));
        machine.lose_power();
        machine.come_up();
        let registry = self.life_of(edge).await?.access.tenant_registry();
        blocked.lock().clear();
        invariants::registry_survives(&machine.name, &registry, &self.promised.borrow())
    }

    async fn check_rules(&self, settled: Timestamp) -> Result<(), Violation> {
        let mut period = self.began..=settled;
        // A restore repeats the last evaluations, and a rebuild may lose their samples.
        if self.observed.destructive_faults().has_rebuilt_shards {
            period = settled + RULES_PERIOD..=settled + 2 * RULES_PERIOD;
        }
        invariants::remote_write_has_no_gap(&self.observed.remote_store, period.clone()).await?;
        for tenant in (0..TEAMS).map(invariants::team).chain([Tenant::system()]) {
            self.check_rules_of(tenant, period.clone()).await?;
        }
        Ok(())
    }

    async fn check_rules_of(
        &self,
        tenant: Tenant,
        period: RangeInclusive<Timestamp>,
    ) -> Result<(), Violation> {
        let (from, mut to) = period.into_inner();
        if self.plan.latency >= SLOW_RULES_LATENCY {
            self.await_slow_rules(&tenant, to).await;
            if let Some(skipped) = self.first_skipped(&tenant, from) {
                self.trace.event(format_args!("a slow rule group has skipped {}", skipped.as_ms()));
                to = to.min(from.max(skipped - Millis::ONE));
            }
        }
        let delivered = self.observed.delivered.clone();
        let checked =
            self.cores.call(|core| invariants::rules_run_once(core, tenant, delivered, from..=to));
        checked.await.expect("the cores run")
    }

    /// Waits until every rule group has evaluated or skipped a time, and has caught up. It sends no
    /// alert before that.
    async fn await_slow_rules(&self, tenant: &Tenant, to: Timestamp) {
        let deadline = Instant::now() + SLOW_RULES_RECOVERY;
        let is_behind = |core: &CoreNode| {
            let groups = core.handle().rules.groups(tenant);
            groups.iter().any(|group| group.state.evaluated_at < Some(to))
        };
        let is_silent = || !self.observed.delivered.has_tide_near(tenant, to);
        while (self.cores.in_use().any(is_behind) || is_silent()) && Instant::now() < deadline {
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// The beginning of the first gap after a time that a rule group reports because it was slow.
    fn first_skipped(&self, tenant: &Tenant, after: Timestamp) -> Option<Timestamp> {
        let groups = self.cores.in_use().next()?.handle().rules.groups(tenant);
        let gaps = groups.iter().flat_map(|group| &group.state.gaps);
        let skipped = gaps.filter(|gap| gap.reason == Gap::TOO_SLOW && gap.to > after);
        skipped.map(|gap| gap.from).min()
    }

    /// Acknowledges the losses that the cluster reports, and returns what may be missing.
    async fn allowed_losses(&self) -> Result<AllowedLosses, Violation> {
        let losses = self.cores.acknowledge_losses().await;
        let clock_errors = self.clients.edges.iter().map(|edge| edge.clock.largest_error());
        AllowedLosses::new(
            self.regions(),
            &self.observed.destructive_faults(),
            losses,
            clock_errors.max().unwrap_or(Millis::ZERO),
        )
    }

    /// Checks that a copy of the cluster that is restored from the backup has `held`, after a
    /// verification has made up for vanished objects. Returns a time at which the backup had all of
    /// it.
    async fn check_backup(&self, source: &Bucket, held: &Tally) -> Result<Timestamp, Violation> {
        if self.observed.destructive_faults().has_lost_objects {
            self.cores.verify_backup().await;
        }
        self.cores.await_backup().await;
        let complete_at = now();
        invariants::backup_has_all(source, self.plan.shards, None, held).await?;
        Ok(complete_at)
    }

    async fn check_counts(&self, complete_to: Timestamp) -> Result<(), Violation> {
        let oracle = &self.clients.oracle;
        let stores: Vec<_> =
            self.cores.in_use().map(|core| core.handle().cluster.store().clone()).collect();
        invariants::replicas_are_alike(&stores).await?;
        // The replicas are alike, so one of each shard stands for all.
        let held = self.check_views(|| Some(replicas(&stores))).await?.expect("all are up");
        let allowed_losses = self.allowed_losses().await?;
        invariants::losses_are_reported(&held, &oracle.borrow(), &allowed_losses)?;
        let exact = invariants::exactly_once(&held, &oracle.borrow(), &allowed_losses)?;
        invariants::aggregates_are_sums(&replicas(&stores), &allowed_losses).await?;
        for core in self.cores.in_use().map(CoreNode::handle) {
            // A shard may have lost all that it knew of a producer.
            if !self.observed.destructive_faults().may_lack_batches() {
                invariants::closed_refuses_batches(&self.observed, core.cluster.store()).await?;
            }
            invariants::promql_agrees(core.series, &held, complete_to).await?;
        }
        Box::pin(self.check_metrics(&stores, &allowed_losses, complete_to)).await?;
        let rates = Box::pin(self.check_rates(&stores, &exact, &allowed_losses, complete_to));
        let Some(source) = self.cores.surroundings.backup() else { return rates.await };
        let before_deletes = Box::pin(self.check_backup(&source, &held)).await?;
        rates.await?;
        self.cores.await_backup().await;
        invariants::backup_has_all(&source, self.plan.shards, Some(before_deletes), &held).await
    }

    /// Checks the samples and the OTLP deltas of replicas that are alike, and queries every core.
    async fn check_metrics(
        &self,
        stores: &[StoreHandle],
        allowed_losses: &AllowedLosses,
        complete_to: Timestamp,
    ) -> Result<(), Violation> {
        let mut held = HeldMetrics::default();
        for view in replicas(stores) {
            let content = view.content().await;
            held.add(&content.map_err(|error| invariants::stays_readable(view.shard(), &error))?);
        }
        let samples = held.samples.len();
        self.trace.event(format_args!("{samples} samples, {} deltas are there", held.deltas.len()));
        invariants::metrics_count_once(
            &held,
            &self.clients.metrics_oracle.borrow(),
            allowed_losses,
        )?;
        let has_losses = !allowed_losses.is_empty();
        for core in self.cores.in_use() {
            let source = core.handle().series;
            invariants::metric_rates_are_exact(source, &held, complete_to, has_losses).await?;
        }
        Ok(())
    }

    /// Checks some shards once, and returns their content. Returns `None` if the core went down
    /// meanwhile.
    pub(super) async fn check_views(
        &self,
        views: impl Fn() -> Option<Vec<View>>,
    ) -> Result<Option<Tally>, Violation> {
        self.observed.check()?;
        let oracle = &self.clients.oracle;
        // Everything that was known before the views are taken must show in them: no waiting
        // between.
        let closed = self.observed.closed();
        let Some(taken) = views() else { return Ok(None) };
        let taken: Vec<_> = taken.into_iter().map(|view| (view.shard(), view)).collect();
        let covered: Vec<_> = taken
            .iter()
            .map(|(shard, view)| {
                let complete_to = view.completeness().complete_to.unwrap_or(Timestamp::MIN);
                let covered = oracle.borrow().covered_tally(*shard, complete_to);
                (complete_to, covered, self.observed.acked(*shard))
            })
            .collect();
        let mut total = Tally::default();
        for ((shard, view), (complete_to, covered, acked)) in taken.iter().zip(covered) {
            let content = match view.content().await {
                Ok(content) => content,
                Err(error) if views().is_some() => {
                    return Err(invariants::stays_readable(*shard, &error));
                }
                Err(_) => return Ok(None),
            };
            let held = tally_of(&content);
            total.merge(&held);
            invariants::closed_is_not_live(&closed, *shard, view)?;
            let metrics = HeldMetrics::from_content(&content);
            invariants::metrics_were_sent(&metrics, &self.clients.metrics_oracle.borrow())?;
            let destructive_faults = self.observed.destructive_faults();
            if !destructive_faults.may_lack_batches() {
                let (acked_spans, acked_metrics) = &acked;
                invariants::acked_batches_stay(*shard, &held, acked_spans)?;
                invariants::acked_metrics_stay(*shard, &metrics, acked_metrics)?;
            }
            let covered = in_regions(&covered, |region| destructive_faults.is_safe(region));
            invariants::completeness_covers(*shard, complete_to, &held, &covered)?;
        }
        invariants::repeats_count_once(&total, &oracle.borrow())?;
        invariants::at_most_once(&total, &oracle.borrow())?;
        invariants::refused_leaves_no_trace(&total, &oracle.borrow())?;
        self.trace.event(format_args!("{} spans are there", total.total().count));
        Ok(Some(total))
    }

    /// Waits until the edge has started.
    async fn life_of(&self, edge: usize) -> Result<RunningEdge, Violation> {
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
            let before = Counted::from_metrics(life.handle.metrics());
            let response = exporter.send_again(&self.clients, &life).await?;
            let after = Counted::from_metrics(life.handle.metrics());
            let request = exporter.number();
            if !self.clients.is_damaged(edge) {
                invariants::memory_survives(request, region, &response, before, after)?;
            }
        }
        Ok(())
    }
}

/// One replica of each shard.
fn replicas(cores: &[StoreHandle]) -> Vec<View> {
    let mut views: Vec<_> = cores.iter().flat_map(StoreHandle::views).collect();
    views.sort_by_key(View::shard);
    views.dedup_by_key(|view| view.shard());
    views
}

/// When all accepted spans are flushed, in the world's time: with the last window, or with the next
/// one if they came late. One more window allows for the clock skew of the edges.
fn all_flushed_at(last_window_end: Timestamp) -> Timestamp {
    now().max(last_window_end) + Millis::from_duration(GRACE) + 2 * WINDOW
}
