//! Counts the incidents that a watcher finds in the generated requests of a healthy company.
//!
//! The magnitudes are meant to be those of production systems for which nobody wants to be paged.
//! Do not adjust them to a result.
//!
//! `make bench NAME=false-alarms ARGS=--help` lists the options.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{Parser, value_parser};
use mimalloc::MiMalloc;
use tributary_bench::cpu;
use tributary_incidents::{Incident, Present, Progress, STEP, Watcher};
use tributary_traffic::Rng;

mod company;
mod counts;
mod episodes;
mod region;
mod report;

use company::{Company, DAY, HOUR, REGIONS};
use counts::{Counts, START};
use region::Region;
use report::Report;

const MAX_POINTS: usize = 1 << 24;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

#[derive(Parser)]
struct Arguments {
    #[arg(long, default_value_t = 1)]
    seed: u64,
    #[arg(long, default_value_t = 500, value_parser = value_parser!(u16).range(10..))]
    services: u16,
    #[arg(long, default_value_t = 14, value_parser = value_parser!(i64).range(8..))]
    days: i64,
    /// Faults of 20 minutes to inject after the first week
    #[arg(long, default_value_t = 0)]
    faults: u16,
    /// Also lists the false alarms of the first week
    #[arg(long)]
    verbose: bool,
}

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let Arguments { seed, services, days, faults, verbose } = Arguments::parse();
    let mut rng = Rng::scattered(seed);
    let company = Company::new(services.into(), &mut rng);
    let calls = company.targets.len() - company.services;
    println!("Seed {seed}: {services} services with {calls} calls, for {days} days.\n");
    let seeds = REGIONS.map(|_| rng.next_u64());
    let mut episodes = episodes::healthy(&company, days, &mut rng);
    let faults = episodes::faults(&company, days, faults.into(), &mut rng)?;
    episodes.extend_from_slice(&faults);
    let mut regions: Vec<_> = seeds
        .into_iter()
        .enumerate()
        .map(|(index, seed)| Region::new(&company, &episodes, index, seed))
        .collect();

    let incidents = watch(&company, &mut regions, days).await?;
    let report =
        Report { company: &company, episodes: &episodes, faults: &faults, incidents: &incidents };
    let is_quiet = report.print_false_alarms(days, verbose);
    let finds_faults = faults.is_empty() || report.print_faults();
    Ok(if is_quiet && finds_faults { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the latest state of each incident that the watcher has had.
async fn watch(
    company: &Company,
    regions: &mut [Region<'_>],
    days: i64,
) -> anyhow::Result<Vec<Incident>> {
    let mut counts = Counts::new(company);
    let mut watcher = Watcher::new(Vec::new(), Progress::default(), MAX_POINTS);
    let mut incidents = BTreeMap::new();
    let mut generating = 0.0;
    for end in (0..=days * DAY).step_by(HOUR as usize) {
        let before = cpu::process_seconds()?;
        counts.extend(regions, end);
        generating += cpu::process_seconds()? - before;
        let present = Present { end: START + end * STEP, gaps: Vec::new() };
        while !watcher.has_reached(&present) {
            watcher.follow(&counts, &present).await?;
            for record in watcher.records() {
                incidents.insert(record.incident.id.clone(), record.incident.clone());
            }
        }
    }
    let watching = cpu::process_seconds()? - generating;
    println!("CPU time: {generating:.0} s to generate, {watching:.0} s to watch and to read.\n");
    let estimated = counts.estimated.into_inner();
    if estimated > 0 {
        println!("{estimated} reads of old steps were estimated from sums over five minutes.\n");
    }
    let mut incidents: Vec<_> = incidents.into_values().collect();
    incidents.sort_by_key(|incident| incident.found_at);
    Ok(incidents)
}
