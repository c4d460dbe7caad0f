//! A trial: rounds of load and fault on one data folder, and a comparison after every few of them.
//!
//! ```text
//! round:  start ▸ send again what got no response ▸ load ─┬─ fault, by mode ▸ the clients stop
//!                                                       └─ every N rounds, instead: stop ▸ drain ▸ check
//! ```
//!
//! The product's timing is not repeatable, so a seed repeats only the random choices: the data, the
//! durations, and the steps at which the power fails.

mod eio;
mod full;
mod kill;
mod power;
mod step;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tributary_traffic::corner_cases::Groups;

use crate::load::Clients;
use crate::options::{InjectedBug, Mode, Options};
use crate::oracle::{self, Oracle};
use crate::place::DataLocation;
use crate::report::Report;
use crate::server::Server;

/// The time within which the product must accept all waiting requests on a healthy disk.
const DRAIN_LIMIT: Duration = Duration::from_secs(30);
/// A round may wait for a flush that is due this soon.
const NEAR_FLUSH: Duration = Duration::from_millis(2500);
/// Such a round ends at the earliest this long before the flush.
const BEFORE_FLUSH: Duration = Duration::from_millis(100);
/// The product's configuration. The head is small, so that shards write rows many times between two
/// restarts.
const CONFIGURATION: &str = "store:\n  head_size: 16KiB\n";
const DUPLICATES: &str = "tributary_edge_requests_duplicate_total";

/// Runs one mode to its end, or until something is wrong.
pub async fn run(options: &Options, dir: &Path) -> anyhow::Result<Report> {
    let began = Instant::now();
    let mut trial = Trial::new(options, dir)?;
    let ended = trial.rounds(options).await;
    trial.report.took = began.elapsed();
    trial.finish(dir, ended.is_err()).await?;
    ended?;
    Ok(trial.report)
}

/// The state of the test of one mode. The server is declared first, because it must be dropped
/// before its disk.
struct Trial {
    server: Server,
    place: DataLocation,
    clients: Option<Clients>,
    oracle: Oracle,
    rng: StdRng,
    /// The number of duplicates that the running process had recognized when it was last asked.
    duplicates: Option<u64>,
    report: Report,
}

impl Trial {
    fn new(options: &Options, dir: &Path) -> anyhow::Result<Trial> {
        let mut rng = StdRng::seed_from_u64(options.seed ^ options.mode as u64);
        let groups = Groups::new(&format!("chaos-{}-{:08x}", options.seed, rand::random::<u32>()));
        let place = DataLocation::make(options, dir, rng.r#gen())?;
        let bug = match options.bug {
            Some(InjectedBug::InProduct(name)) => Some(name.to_owned()),
            _ => None,
        };
        let binary = options.binary.clone();
        let log = dir.join("server.log");
        let config = dir.join("config.yaml");
        std::fs::write(&config, CONFIGURATION)?;
        let server = Server::new(binary, place.data(), log, bug)?.with_config(config);
        let clients = Some(Clients::new(options.clients, rng.r#gen(), &groups));
        let oracle = Oracle::new(server.api_port(), groups);
        let report = Report { mode: options.mode.name(), seed: options.seed, ..Report::default() };
        Ok(Trial { server, place, clients, oracle, rng, duplicates: None, report })
    }

    async fn rounds(&mut self, options: &Options) -> anyhow::Result<()> {
        let began = Instant::now();
        for number in 1..=options.rounds {
            self.report.rounds = number;
            let is_over = options.limit.is_some_and(|limit| began.elapsed() > limit);
            let is_last = is_over || number == options.rounds;
            let is_check = is_last || number % options.check_every == 0;
            let round = async {
                if is_check {
                    return self.check().await;
                }
                match options.mode {
                    Mode::Kill => kill::round(self).await,
                    Mode::Power => power::round(self).await,
                    Mode::Full => full::round(self).await,
                    Mode::Eio => eio::round(self).await,
                    // Rounds with a comparison do not advance the step, so that no step is skipped.
                    Mode::Step => step::round(self, number - number / options.check_every).await,
                }
            };
            round.await.with_context(|| format!("{} round {number}", options.mode.name()))?;
            let wrong = self.clients()?.take_wrong();
            self.report.violations.extend(wrong);
            if options.mode == Mode::Kill {
                kill::check_undisturbed(self)?;
            }
            if is_check || !self.report.is_sound() {
                self.progress(number, options)?;
            }
            if is_last || !self.report.is_sound() {
                break;
            }
        }
        Ok(())
    }

    /// Waits until all requests are acknowledged, and compares the counts without a restart in
    /// between.
    async fn check(&mut self) -> anyhow::Result<()> {
        if !self.begin().await? {
            return Ok(());
        }
        let load = self.take_clients()?.load(self.server.ports());
        self.pause(200, 600).await;
        self.clients = Some(load.stop().await?);
        self.drain().await?;
        let acked = self.clients()?.acked();
        self.report.spans = acked.total().count;
        self.report.cells = acked.deltas().count();
        let verdict = self.oracle.verdict(&acked).await.context("asking the product")?;
        self.report.take(verdict);
        self.report.checks += 1;
        self.note_duplicates().await;
        Ok(())
    }

    /// Makes sure that the product is running and ready. Returns false if it does not start.
    async fn begin(&mut self) -> anyhow::Result<bool> {
        if self.server.is_running() {
            return Ok(true);
        }
        self.server.spawn()?;
        let ready = self.server.ready().await?;
        self.server.check_bug()?;
        match ready {
            Ok(took) => self.report.slowest_start = self.report.slowest_start.max(took),
            Err(not_ready) => {
                self.violate(not_ready.to_string());
                return Ok(false);
            }
        }
        if self.rng.gen_bool(0.7) {
            self.retry_first().await?;
        }
        Ok(true)
    }

    /// Retries the requests without a response before any other. Those that the product recognizes
    /// were on disk without an ack.
    async fn retry_first(&mut self) -> anyhow::Result<()> {
        let ports = self.server.ports();
        let waiting = self.clients()?.waiting();
        self.clients()?.retry(ports).await?;
        let answered = waiting - self.clients()?.waiting().min(waiting);
        self.report.retried_after_restart += answered as u64;
        if let Some(met) = self.server.counter(DUPLICATES).await {
            *self.report.met_on_disk.get_or_insert(0) += met as u64;
        }
        Ok(())
    }

    /// Kills the product with `kill -9`. It must not have ended by itself before.
    async fn kill(&mut self, between: impl FnOnce()) -> anyhow::Result<()> {
        if let Some(status) = self.server.kill(between).await? {
            let tail = self.server.log_tail();
            self.violate(format!("it ended by itself with {status}; its last words:\n{tail}"));
        }
        self.report.kills += 1;
        self.end_life();
        Ok(())
    }

    /// Reads the count of duplicates before a kill, which resets the product's counters.
    async fn note_duplicates(&mut self) {
        if let Some(duplicates) = self.server.counter(DUPLICATES).await {
            self.duplicates = Some(duplicates as u64);
        }
    }

    fn end_life(&mut self) {
        if let Some(duplicates) = self.duplicates.take() {
            *self.report.duplicates.get_or_insert(0) += duplicates;
        }
    }

    async fn drain(&mut self) -> anyhow::Result<()> {
        let ports = self.server.ports();
        self.clients()?.drain(ports, DRAIN_LIMIT).await
    }

    /// Sleeps for a random time, which determines the moment of the fault.
    async fn pause(&mut self, from_ms: u64, to_ms: u64) {
        let drawn = Duration::from_millis(self.rng.gen_range(from_ms..=to_ms));
        tokio::time::sleep(drawn).await;
    }

    /// Waits while a round's load lasts: mostly a short time, or until about the next flush if that
    /// is near.
    async fn pause_for_load(&mut self) {
        let to_flush = oracle::until_flush();
        if to_flush < NEAR_FLUSH && self.rng.gen_bool(0.5) {
            tokio::time::sleep(to_flush.saturating_sub(BEFORE_FLUSH)).await;
            self.pause(0, 500).await;
        } else if self.rng.gen_bool(0.5) {
            self.pause(50, 400).await;
        } else {
            self.pause(400, 1500).await;
        }
    }

    fn violate(&mut self, what: String) {
        self.report.violations.push(what);
    }

    fn clients(&mut self) -> anyhow::Result<&mut Clients> {
        self.clients.as_mut().context("the clients are at work")
    }

    fn take_clients(&mut self) -> anyhow::Result<Clients> {
        self.clients.take().context("the clients are at work")
    }

    fn progress(&mut self, number: u64, options: &Options) -> anyhow::Result<()> {
        let mode = options.mode.name();
        let rounds = options.rounds;
        let verdict = if self.report.is_sound() { "sound" } else { "BROKEN" };
        let seen = self.clients()?.seen();
        println!(
            "{mode}: round {number} of {rounds}: {verdict}; {} requests acked, {} of them after no answer, \
             refused {}, {} values compared",
            seen.acked, seen.acked_after_unanswered, seen.refused, self.report.values
        );
        Ok(())
    }

    async fn finish(&mut self, dir: &Path, failed: bool) -> anyhow::Result<()> {
        if let Some(disk) = self.place.disk() {
            disk.power().hold();
            let power = disk.power().clone();
            self.server.kill(|| power.release()).await?;
        } else {
            self.server.kill(|| ()).await?;
        }
        self.end_life();
        self.report.lives = self.server.lives;
        if let Some(clients) = &self.clients {
            self.report.requests = clients.seen();
        }
        let is_bad = failed || !self.report.is_sound();
        if let Some(disk) = self.place.disk() {
            self.report.disk = Some(disk.power().seen());
            disk.unmount().await?;
            if is_bad {
                disk.power().copy_out(&dir.join("disk-after"))?;
            }
        }
        if is_bad {
            let log = self.server.log().display();
            self.report.kept = Some(format!("{} (log: {log})", dir.display()));
        }
        Ok(())
    }
}
