//! Clients send all the time, to either edge. Round after round an edge or the core goes down, mostly
//! in the middle of a write, and comes back; edges' disks fail for a while and their clocks step; the
//! network loses, delays and repeats. Then everything heals, edges that start once more are asked for
//! all that they must remember, and what queries answer is what the clients sent.

use std::rc::Rc;
use std::time::Duration;

use madsim::rand::seq::SliceRandom;
use madsim::rand::{Rng, thread_rng};
use madsim::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, sleep};
use tributary_oracle::WINDOW_MS;
use tributary_store::{StoreHandle, View};

use super::changes;
use super::summary::Summary;
use crate::bug::{InjectedBug, Scenario};
use crate::clients::{Clients, Habit, Operator};
use crate::clock::{LONGEST_STEP_S, now_ms};
use crate::cluster::{
    CertificateAuthority, CoreNode, EdgeNode, GRACE, Life, Machine, Outage, core_address,
};
use crate::disk::{FINGERPRINTS, JOURNAL, Trouble};
use crate::invariants::{self, Counted, Healed, Observed, RECOVERY, Violation};
use crate::oracle::{Tally, tally_of};
use crate::trace::Trace;
use crate::weather;

const ROUNDS: usize = 5;
/// How long an edge remembers what it answered: as in production, or so short that it forgets on the way.
const MEMORIES: [Duration; 2] = [Duration::from_secs(600), Duration::from_secs(45)];

struct World {
    /// Bits of edges' journals flip while they are down.
    is_damaged: bool,
    is_changing: bool,
    trace: Trace,
    observed: Observed,
    /// One; or three, which have all shards; or five, which have three replicas of each. A changing cluster also has spares.
    cores: Vec<CoreNode>,
    clients: Rc<Clients>,
    operator: Operator,
    summary: Summary,
}

pub(crate) async fn run(
    scenario: Scenario,
    trace: &Trace,
    summary: &Summary,
) -> Result<(), Violation> {
    let world = Rc::new(World::start(scenario, trace, summary));
    let verdict = tokio::select! {
        verdict = Box::pin(storm_and_heal(Rc::clone(&world))) => verdict,
        () = changes::restart_replaced_cores(&world.cores, trace) => unreachable!("it never ends"),
    };
    world.sum_up().await;
    verdict
}

/// One replica of each shard.
fn replicas(cores: &[StoreHandle], number: usize) -> Vec<View> {
    let mut views: Vec<_> = cores.iter().flat_map(StoreHandle::views).collect();
    views.sort_by_key(View::shard);
    let of_shards = views.chunk_by(|a, b| a.shard() == b.shard());
    of_shards.map(|replicas| replicas[number].clone()).collect()
}

async fn storm_and_heal(world: Rc<World>) -> Result<(), Violation> {
    weather::set_storm(true);
    let watcher = spawn_local(Rc::clone(&world).watch_on_and_on());
    let mut storm = vec![
        spawn_local(Rc::clone(&world.clients).send_on_and_on()),
        spawn_local(Rc::clone(&world).step_clocks_on_and_on()),
        spawn_local(Rc::clone(&world).cut_on_and_on()),
        spawn_local(Rc::clone(&world).change_registry_on_and_on()),
    ];
    let troubles = (0..2).map(|edge| spawn_local(Rc::clone(&world).trouble_on_and_on(edge)));
    storm.extend(troubles);
    for _ in 0..ROUNDS {
        if world.is_changing {
            while !changes::change(&world.cores, &world.trace).await? {}
            world.summary.count(|counts| &mut counts.changes);
        }
        world.round().await;
        if watcher.is_finished() {
            break;
        }
    }
    storm.iter().for_each(JoinHandle::abort);
    watcher.abort();
    if let Ok(Err(violation)) = watcher.await {
        return Err(violation);
    }
    world.heal().await
}

impl World {
    fn start(scenario: Scenario, trace: &Trace, summary: &Summary) -> Self {
        let observed = Observed::new(trace.clone(), scenario.is_damaged);
        let (bug, ca) = (scenario.bug, CertificateAuthority::new());
        // A bug is injected either into the cores or into the edges.
        let is_of_core = |bug: &InjectedBug| {
            matches!(
                bug,
                InjectedBug::WatermarkApart
                    | InjectedBug::DuplicateApplied
                    | InjectedBug::WrongAnswer
            )
        };
        let of_core = bug.filter(is_of_core);
        let count = if scenario.is_replicated {
            *[3, 5].choose(&mut thread_rng()).expect("some")
        } else {
            1
        };
        let machines = if scenario.is_changing { changes::MACHINES } else { count };
        let core = |number| {
            CoreNode::start(
                number,
                count,
                &ca,
                observed.clone(),
                Scenario { bug: of_core, ..scenario },
            )
        };
        let cores = (1..=machines).map(core).collect();
        let addresses =
            |has_moved| (1..=machines).map(move |core| core_address(core, has_moved).to_string());
        let addresses: Vec<_> =
            addresses(false).chain(addresses(true).filter(|_| scenario.is_changing)).collect();
        let memory = *MEMORIES.choose(&mut thread_rng()).expect("some");
        let edges = [(1, "north"), (2, "south")].map(|(number, region)| {
            let identity = ca.issue(&format!("edge/{region}"));
            EdgeNode::start(
                region,
                memory,
                number,
                addresses.clone(),
                identity,
                observed.clone(),
                bug,
            )
        });
        let clients = Clients::new(trace.clone(), observed.clone(), edges, memory, scenario);
        let (trace, summary) = (trace.clone(), summary.clone());
        let is_damaged = scenario.is_damaged;
        World {
            is_damaged,
            is_changing: scenario.is_changing,
            trace,
            observed,
            cores,
            clients: Rc::new(clients),
            operator: Operator::default(),
            summary,
        }
    }

    fn cores_in_use(&self) -> Vec<&CoreNode> {
        self.cores.iter().filter(|core| core.state().is_in_use).collect()
    }

    /// One node goes down and, after a while, comes back.
    async fn round(&self) {
        pause(if self.is_changing { 1..3_000 } else { 500..9_000 }).await;
        let down_ms = thread_rng().gen_range(1..12_000);
        self.summary.count(|counts| &mut counts.outages);
        let which = thread_rng().gen_range(0..if self.is_changing { 8 } else { 4 });
        match self.clients.edges.get(which) {
            Some(edge) => {
                let outage = Outage::random(Some(FINGERPRINTS));
                self.trace.event(format_args!("{}: {outage:?}", edge.region));
                edge.machine.go_down(outage).await;
                edge.unplug();
                if self.is_damaged {
                    self.harm(edge).await;
                }
                self.up_after(&edge.machine, edge.region, down_ms).await;
            }
            None => {
                let core @ CoreNode { name, .. } =
                    *self.cores_in_use().choose(&mut thread_rng()).expect("some");
                let outage = Outage::random(None);
                self.trace.event(format_args!("{name}: {outage:?}"));
                core.machine.go_down(outage).await;
                core.unplug();
                self.up_after(&core.machine, name, down_ms).await;
            }
        }
    }

    async fn harm(&self, edge: &EdgeNode) {
        for _ in 0..thread_rng().gen_range(0..3) {
            if let Some(record) = edge.machine.disk.harm(JOURNAL).await {
                self.trace.event(format_args!("{}: record {record} is damaged", edge.region));
                self.summary.count(|counts| &mut counts.damaged);
            }
        }
    }

    async fn up_after(&self, machine: &Machine, name: &str, ms: u64) {
        self.trace.event(format_args!("{name}: down for {ms} ms"));
        sleep(Duration::from_millis(ms)).await;
        machine.come_up();
        self.trace.event(format_args!("{name}: up"));
    }

    async fn change_registry_on_and_on(self: Rc<Self>) {
        loop {
            pause(1..3_000).await;
            if self.operator.change(&self.cores).await {
                self.summary.count(|counts| &mut counts.registry_changes);
            }
        }
    }

    /// An edge's clock steps by minutes, there or back.
    async fn step_clocks_on_and_on(self: Rc<Self>) {
        loop {
            pause(2_000..25_000).await;
            let longest = LONGEST_STEP_S as i64 * 1_000;
            let back = thread_rng().gen_ratio(1, 3);
            let off_ms = if back { 0 } else { thread_rng().gen_range(-longest..=longest) };
            let edge = self.clients.edges.choose(&mut thread_rng()).expect("some");
            self.trace.event(format_args!("{}: the clock steps to {off_ms} ms", edge.region));
            edge.clock.step_to(off_ms);
            self.summary.count(|counts| &mut counts.clock_steps);
        }
    }

    /// A node is partitioned from the others, and comes back: an edge, or one of several cores.
    async fn cut_on_and_on(self: Rc<Self>) {
        loop {
            pause(1_000..20_000).await;
            if self.cores.len() > 1 && thread_rng().gen_bool(0.5) {
                let number = thread_rng().gen_range(0..self.cores.len());
                self.trace.event(format_args!("core {}: partitioned", number + 1));
                weather::cut(&self.cores[number].machine.node).await;
                self.trace.event(format_args!("core {}: connected again", number + 1));
                continue;
            }
            let edge = self.clients.edges.choose(&mut thread_rng()).expect("some");
            self.trace.event(format_args!("{}: partitioned", edge.region));
            weather::cut(&edge.machine.node).await;
            self.trace.event(format_args!("{}: connected again", edge.region));
        }
    }

    /// An edge's disk fails for a while; then the edge has to come right without a restart.
    async fn trouble_on_and_on(self: Rc<Self>, edge: usize) {
        let EdgeNode { region, machine, .. } = &self.clients.edges[edge];
        loop {
            pause(1_000..15_000).await;
            let trouble = Trouble::random();
            self.trace.event(format_args!("{region}: {trouble:?}"));
            machine.disk.begin(trouble);
            let is_short = thread_rng().gen_bool(0.5);
            pause(if is_short { 20..300 } else { 300..9_000 }).await;
            machine.disk.end_trouble();
            self.trace.event(format_args!("{region}: the disk is well"));
            self.summary.count(|counts| &mut counts.troubles);
            if let Some(life) = self.clients.life(edge) {
                let recovered = self.recovers(edge, &life).await;
                recovered.unwrap_or_else(|violation| self.observed.report(violation));
            }
        }
    }

    /// Checks that the edge accepts a new request without having been restarted.
    async fn recovers(&self, edge: usize, life: &Life) -> Result<(), Violation> {
        let (began, request) = (Instant::now(), self.clients.start(edge, Habit::default()));
        let lives = || self.clients.life(edge).is_some_and(|now| now.producer == life.producer);
        while lives() && !request.is_acked(&self.clients) {
            if began.elapsed() > RECOVERY {
                return Err(invariants::does_not_recover(self.clients.edges[edge].region));
            }
            pause(50..150).await;
        }
        Ok(())
    }

    async fn watch_on_and_on(self: Rc<Self>) -> Result<(), Violation> {
        loop {
            pause(500..5_000).await;
            // A few shards at a time: a look at all of them costs more than what they did since.
            let of = thread_rng().gen_range(0..4);
            match &self.cores[..] {
                [core] => {
                    let views = || {
                        let mut views = core.store()?.views();
                        views.retain(|view| view.shard().0 % 4 == of);
                        Some(views)
                    };
                    drop(self.watch(views).await?);
                }
                // What one of them has acknowledged, another may not have applied yet.
                _ => self.observed.check()?,
            }
        }
    }

    /// Looks at some shards once. Answers what they hold; `None` when the core went down meanwhile, which has no views
    /// then.
    async fn watch(
        &self,
        views: impl Fn() -> Option<Vec<View>>,
    ) -> Result<Option<Tally>, Violation> {
        self.observed.check()?;
        let oracle = &self.clients.oracle;
        // Everything that was known before the views are taken must show in them: no waiting between.
        let (acked, closed) = (self.observed.acked(), self.observed.closed());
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
            if let Some(acked) = acked.get(shard) {
                invariants::acked_batches_stay(*shard, &held, acked)?;
            }
            if !self.is_damaged {
                invariants::completeness_covers(*shard, complete_to_ms, &held, &covered)?;
            }
        }
        invariants::repeats_count_once(&all, &oracle.borrow())?;
        invariants::at_most_once(&all, &oracle.borrow())?;
        invariants::refused_leaves_no_trace(&all, &oracle.borrow())?;
        self.trace.event(format_args!("{} spans are there", all.total().count));
        Ok(Some(all))
    }

    /// Ends all faults and new requests, restarts the edges to check what they remember, and then checks the final
    /// result.
    async fn heal(&self) -> Result<(), Violation> {
        self.trace.event("heal");
        weather::set_storm(false);
        for edge in &self.clients.edges {
            edge.machine.disk.end_trouble();
            edge.clock.step_to(0);
        }
        self.clients.calm_down();
        let settled =
            invariants::settles(&self.cores, |status| invariants::is_settled(&self.cores, status))
                .await;
        self.observed.check().and(settled)?;
        let unfinished = self.clients.are_done(RECOVERY).await.err().unwrap_or(0);
        self.observed.check()?;
        invariants::clients_get_through(unfinished)?;
        for edge in 0..self.clients.edges.len() {
            for _ in 0..thread_rng().gen_range(0..4) {
                self.ask_again(edge).await?;
            }
        }
        let lives = [self.life_of(0).await?, self.life_of(1).await?];
        let last =
            self.clients.oracle.borrow().greatest_tally().windows().pop_last().map(|end| end.0);
        let complete_to_ms = last.unwrap_or_default();
        let live = lives.iter().map(|life| life.producer).collect();
        let healed =
            Healed { complete_to_ms, live, flushed_at_ms: all_flushed_at_ms(complete_to_ms) };
        for core in self.cores_in_use() {
            let store = core.store().expect("the core has long come up");
            let took = invariants::heals(&store, &healed).await;
            // An earlier violation says more than its consequences.
            self.observed.check()?;
            let took = took?;
            self.trace.event(format_args!("healed after {took:?}"));
        }
        for (edge, life) in self.clients.edges.iter().zip(&lives) {
            invariants::journal_is_let_go(edge.region, life.handle.metrics()).await?;
        }
        let stores: Vec<_> = self.cores.iter().filter_map(CoreNode::store).collect();
        let oracle = &self.clients.oracle;
        let mut held = Tally::default();
        for replica in 0..stores.len().min(3) {
            held = self.watch(|| Some(replicas(&stores, replica))).await?.expect("all are up");
            if !self.observed.is_damage_told() {
                invariants::exactly_once(&held, &oracle.borrow())?;
            }
        }
        let exact = if self.is_damaged { held } else { oracle.borrow().exact_tally(&held) };
        for core in self.cores_in_use() {
            let life = core.life().expect("the core has long come up");
            invariants::closed_refuses_batches(&self.observed, &life.store).await?;
            invariants::promql_agrees(life, &exact, complete_to_ms).await?;
        }
        let registries = || {
            let of_cores = self
                .cores
                .iter()
                .filter_map(CoreNode::life)
                .map(|life| life.cluster.node.state().tenant_registry.clone());
            of_cores.chain(lives.iter().map(|life| life.access.tenant_registry())).collect()
        };
        invariants::registries_agree(registries, self.operator.promised.take()).await?;
        invariants::replicas_are_alike(&stores).await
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

    /// The power of an edge goes once more, and it is sent all that it must remember.
    async fn ask_again(&self, edge: usize) -> Result<(), Violation> {
        let EdgeNode { region, machine, .. } = &self.clients.edges[edge];
        machine.lose_power();
        self.clients.edges[edge].unplug();
        machine.come_up();
        let life = self.life_of(edge).await?;
        let remembered = self.clients.remembered_by(edge);
        self.trace.event(format_args!("{region}: {} requests once more", remembered.len()));
        for exporter in remembered {
            let before = Counted::by(life.handle.metrics());
            let answer = exporter.send_again(&self.clients, &life).await?;
            let after = Counted::by(life.handle.metrics());
            let request = exporter.number();
            if !self.is_damaged {
                invariants::memory_survives(request, region, &answer, before, after)?;
            }
            self.summary.count(|counts| &mut counts.remembered);
        }
        Ok(())
    }

    async fn sum_up(&self) {
        let (mut trimmed, mut forgotten) = (0, 0);
        for edge in &self.clients.edges {
            trimmed += edge.machine.disk.first_record_of(JOURNAL).await;
            forgotten += edge.machine.disk.first_record_of(FINGERPRINTS).await;
        }
        self.summary.close(&self.clients.oracle.borrow(), trimmed, forgotten);
    }
}

/// When all accepted spans are flushed, in the world's time: with the last window, or with the next one if they came
/// late. One more window allows for the clock skew of the edges.
fn all_flushed_at_ms(last_window_ms: i64) -> i64 {
    now_ms().max(last_window_ms) + GRACE.as_millis() as i64 + 2 * WINDOW_MS
}

async fn pause(ms: std::ops::Range<u64>) {
    let ms = thread_rng().gen_range(ms);
    sleep(Duration::from_millis(ms)).await;
}
