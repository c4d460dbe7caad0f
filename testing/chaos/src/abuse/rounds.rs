//! The rounds, which alternate between no abuse and abuse.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use tributary_traffic::corner_cases::Groups;

use super::crowd::{Counted, Crowd};
use super::healthy::Healthy;
use super::latency::Latency;
use super::options::{Kind, Options};
use super::process::{Memory, Process, Watch, allow_open_files};
use super::report::{Half, Report};
use crate::oracle::Oracle;
use crate::server::Server;

/// The time until caches are warm and the first windows are flushed.
const WARM_UP: Duration = Duration::from_secs(12);
/// The wait after abuse, in which its data is flushed and stored. It does not count as a quiet
/// half.
const CALM: Duration = Duration::from_secs(12);

/// Runs all rounds, and then compares what was counted.
pub async fn run(options: &Options, dir: &Path) -> anyhow::Result<Report> {
    allow_open_files()?;
    let config = dir.join("config.yaml");
    std::fs::write(&config, configuration(options.ceiling_mib))?;
    let data = dir.join("data");
    let log = dir.join("server.log");
    let server = Server::new(options.binary.clone(), data, log, None)?;
    let mut server = server.with_config(config);
    server.spawn()?;
    if let Err(not_ready) = server.ready().await? {
        anyhow::bail!(not_ready);
    }
    let ended = measure(options, &server).await;
    let tail = server.log_tail();
    if let Some(status) = server.kill(|| ()).await? {
        anyhow::bail!("the product ended by itself with {status}; its last words:\n{tail}");
    }
    ended
}

async fn measure(options: &Options, server: &Server) -> anyhow::Result<Report> {
    let edge = Process { pid: server.pid().context("the product is running")? };
    let watch = Watch::begin(edge);
    let mut crowd = Crowd::gather(&options.kinds, server.ports(), options.groups_rate()).await?;
    let groups = Groups::new(&format!("abuse-{}-{:08x}", options.seed, rand::random::<u32>()));
    let mut stage = Stage {
        edge,
        watch,
        half: options.half,
        healthy: Healthy::begin(server.ports(), &groups, options.seed),
    };
    tokio::time::sleep(WARM_UP).await;
    let mut report = Report::new(options);
    for number in 1..=options.rounds {
        let quiet = stage.quiet(number).await?;
        println!("{}", report.take(quiet));
        let abuse = stage.abuse(number, &mut crowd).await?;
        println!("{}", report.take(abuse));
        tokio::time::sleep(CALM).await;
    }
    drop(crowd);
    report.note_peak(edge.memory()?);
    report.healthy = stage.healthy.stop().await?;
    let oracle = Oracle::new(server.api_port(), groups);
    report.verdict = oracle.verdict(&report.healthy.tally).await.context("asking the product")?;
    report.peak_with_queries = edge.memory()?.peak;
    Ok(report)
}

/// The state that the halves of all rounds share.
struct Stage {
    edge: Process,
    watch: Watch,
    half: Duration,
    healthy: Healthy,
}

impl Stage {
    async fn quiet(&mut self, number: u32) -> anyhow::Result<Half> {
        let (began, cpu) = self.begin()?;
        tokio::time::sleep(self.half).await;
        self.end(number, began, cpu, None).await
    }

    async fn abuse(&mut self, number: u32, crowd: &mut Crowd) -> anyhow::Result<Half> {
        let (began, cpu) = self.begin()?;
        let crowd_cpu = crowd.process()?.cpu()?;
        crowd.go().await?;
        tokio::time::sleep(self.half).await;
        let answers = crowd.stop().await?;
        let crowd_cpu = crowd.process()?.cpu()? - crowd_cpu;
        self.end(number, began, cpu, Some((answers, crowd_cpu))).await
    }

    fn begin(&mut self) -> anyhow::Result<(Instant, Duration)> {
        self.edge.forget_peak()?;
        self.healthy.take();
        Ok((Instant::now(), self.edge.cpu()?))
    }

    /// Ends a half, and returns its measurements. Requests that were due in this half count as its
    /// own, whenever they are acked.
    async fn end(
        &mut self,
        number: u32,
        began: Instant,
        cpu: Duration,
        abuse: Option<(Counted, Duration)>,
    ) -> anyhow::Result<Half> {
        let ended = Instant::now();
        let edge_cpu = self.edge.cpu()?.saturating_sub(cpu);
        let memory = self.watch.most_since(began);
        let memory = Memory { peak: self.edge.memory()?.peak, ..memory };
        let acked = self.healthy.acked_by(ended).await;
        let acked: Vec<_> =
            acked.into_iter().filter(|acked| (began..ended).contains(&acked.due)).collect();
        let in_vain = acked.iter().map(|acked| acked.in_vain).sum();
        let latency = acked.into_iter().map(|acked| acked.took).collect();
        let is_abuse = abuse.is_some();
        let (answers, crowd_cpu) = abuse.unwrap_or_default();
        let latency = Latency::from_samples(latency);
        Ok(Half { number, is_abuse, latency, in_vain, memory, edge_cpu, crowd_cpu, answers })
    }
}

/// Returns the product's configuration file. Queries get half of the memory, so that the hard limit
/// is the ceiling. All else is as shipped.
fn configuration(ceiling_mib: u64) -> String {
    let memory_mib = 2 * ceiling_mib;
    format!("memory: {memory_mib}MiB\nquery:\n  memory: {ceiling_mib}MiB\n")
}

impl Kind {
    /// Returns the named kinds, or all kinds if none is named.
    pub fn chosen(named: &[Kind]) -> Vec<Kind> {
        if named.is_empty() { Kind::ALL.to_vec() } else { named.to_vec() }
    }
}
