//! Replays recorded faults in quiet and wide systems, and scores the roots that a watcher names.
//!
//! `make bench NAME=root-causes ARGS=--help` lists the options.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use tributary_incidents::{Incident, IncidentState, Present, Progress, STEP, Watcher};

mod scenario;

use scenario::{START, Scenario};
use tributary_time::{Millis, Timestamp};

const MAX_POINTS: usize = 1 << 24;
const LEAST_RIGHT_PERCENT: usize = 90;
/// An incident belongs to a fault if it is found at most this long after the fault's end.
const GRACE_SECONDS: f64 = 60.0;

#[derive(Parser)]
struct Arguments {
    /// The recorded scenarios
    #[arg(default_value = "testing/benchmarks/root_causes/held-out.jsonl.gz")]
    file: PathBuf,
    /// Also prints the text of each incident
    #[arg(long)]
    verbose: bool,
}

/// The incidents of one scenario. Each has its latest state, and the root that it was found with.
struct Outcome {
    /// The incidents that belong to the fault. The largest impact comes first, as in the overview.
    during_fault: Vec<(Incident, String)>,
    false_alarms: Vec<(Incident, String)>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<ExitCode> {
    let Arguments { file, verbose } = Arguments::parse();
    let scenarios = Scenario::read_all(&file)?;
    let mut counts = BTreeMap::<&str, usize>::new();
    let mut delays_s = Vec::new();
    println!("| scenario | kind | root | incidents | found after, s | plain rule |");
    println!("|---|---|---|---|---|---|");
    for scenario in &scenarios {
        let Scenario { name, kind, root, plain_root, .. } = scenario;
        let Outcome { during_fault, false_alarms } = watch(scenario).await?;
        let earliest = during_fault.iter().min_by_key(|(incident, _)| incident.found_at);
        let delay_s = earliest.map(|(incident, _)| seconds(incident.found_at) - scenario.start_s);
        let is_right = during_fault.first().is_some_and(|(incident, _)| incident.root == *root);
        for (what, count) in [
            (RIGHT, is_right.into()),
            (RIGHT_AT_ONCE, earliest.is_some_and(|(_, first)| first == root).into()),
            (PLAIN, (plain_root == root).into()),
            ("the fault is missed", during_fault.is_empty().into()),
            ("the fault has several incidents", (during_fault.len() > 1).into()),
            ("incidents outside the fault", false_alarms.len()),
        ] {
            *counts.entry(what).or_default() += count;
        }
        delays_s.extend(delay_s);
        let marked =
            |named: &str| if named == root { named.into() } else { format!("**{named}**") };
        let roots: Vec<_> =
            during_fault.iter().map(|(incident, _)| marked(&incident.root)).collect();
        let delay = delay_s.map_or("**missed**".into(), |seconds| format!("{seconds:.0}"));
        let plain = marked(plain_root);
        println!("| {name} | {kind} | {root} | {} | {delay} | {plain} |", roots.join(", "));
        if verbose {
            for (incident, _) in during_fault.iter().chain(&false_alarms) {
                println!("| | | | {} | {} | |", incident.text, seconds(incident.found_at));
            }
        }
    }
    println!("\n| of {} faults | |\n|---|---|", scenarios.len());
    for (what, count) in &counts {
        println!("| {what} | {count} |");
    }
    delays_s.sort_by(f64::total_cmp);
    let median_s = delays_s.get(delays_s.len() / 2).unwrap_or(&f64::NAN);
    println!("| median time to detection, s | {median_s:.0} |\n");
    let right = counts[RIGHT];
    let holds = 100 * right >= LEAST_RIGHT_PERCENT * scenarios.len() && right >= counts[PLAIN];
    let verdict = if holds { "holds" } else { "**FAILS**" };
    println!("Right in {LEAST_RIGHT_PERCENT} %, and as often as the plain rule: {verdict}");
    Ok(if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

const RIGHT: &str = "the first root is right";
const RIGHT_AT_ONCE: &str = "the first root is right when it is first reported";
const PLAIN: &str = "the plain rule is right";

/// Follows a scenario step by step, as the evaluator follows the present.
async fn watch(scenario: &Scenario) -> anyhow::Result<Outcome> {
    let mut watcher = Watcher::new(Vec::new(), Progress::default(), MAX_POINTS);
    let mut incidents = BTreeMap::<String, (Incident, String)>::new();
    for step in 0..=Millis::from_secs(scenario.length_s) / STEP {
        let present = Present { end: START + step * STEP, gaps: Vec::new() };
        while !watcher.has_reached(&present) {
            watcher.follow(scenario, &present).await?;
        }
        for record in watcher.records() {
            let incident = record.incident.clone();
            let earlier = incidents.remove(&incident.id);
            let first_root = earlier.map_or_else(|| incident.root.clone(), |(_, root)| root);
            incidents.insert(incident.id.clone(), (incident, first_root));
        }
    }
    let during = scenario.start_s..=scenario.end_s + GRACE_SECONDS;
    let (mut during_fault, false_alarms): (Vec<_>, Vec<_>) = incidents
        .into_values()
        .partition(|(incident, _)| during.contains(&seconds(incident.found_at)));
    during_fault.retain(|(incident, _)| incident.state != IncidentState::Withdrawn);
    during_fault.sort_by(|(a, _), (b, _)| b.impact.weight().total_cmp(&a.impact.weight()));
    Ok(Outcome { during_fault, false_alarms })
}

/// The seconds since the start of the scenario.
fn seconds(time: Timestamp) -> f64 {
    (time - START).as_secs_f64()
}
