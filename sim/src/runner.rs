//! Runs each seed in a process of its own, and some seeds in two processes, whose traces must be equal.
//!
//! A process is the only place where nothing is shared: addresses, hash keys and thread locals differ
//! between two of them, so if one of these leaks into the simulation, the two trace hashes differ.

use std::io::Write as _;
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use anyhow::{Context, bail};
use tributary_sim::{Outcome, Scenario};

use crate::arguments::Arguments;
use crate::minima::Happened;

/// Runs one seed in this process. The last line of the output has the trace's hash and the verdict.
pub(crate) fn one(seed: u64, arguments: &Arguments) -> ExitCode {
    println!("seed {seed}");
    // With `RUST_LOG=tributary=debug`, the log of the nodes appears between the events.
    if let Ok(filter) = tracing_subscriber::EnvFilter::try_from_default_env() {
        tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).init();
    }
    let (_, scenario) = arguments.scenarios()[0];
    let outcome = tributary_sim::run(seed, scenario, arguments.print);
    let Outcome { trace, events, summary, .. } = &outcome;
    println!("{trace:016x} {events} events; {summary}; {}", outcome.verdict());
    // Nothing of the simulated world has to be taken down in order.
    let _ = std::io::stdout().flush();
    if outcome.violation.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

pub(crate) fn many(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let (scenarios, mut is_good) = (arguments.scenarios(), true);
    for (flag, scenario) in &scenarios {
        // Several cores take ten times as long.
        let is_short = scenario.is_replicated && scenarios.len() > 1;
        let count = if is_short { arguments.seeds.div_ceil(5) } else { arguments.seeds };
        let seeds = arguments.start..arguments.start + count;
        is_good &= match scenario.bug {
            None => holds(arguments, flag, *scenario, seeds)?,
            Some(_) => catches(arguments, flag, seeds)?,
        };
    }
    Ok(if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Whether no seed breaks anything, and enough happened in them.
fn holds(
    arguments: &Arguments,
    flag: &str,
    scenario: Scenario,
    seeds: std::ops::Range<u64>,
) -> anyhow::Result<bool> {
    let began = Instant::now();
    let repeated = seeds.clone().take(if arguments.twice { usize::MAX } else { 1 });
    let mut runs = run_all(repeated.chain(seeds.clone()).collect(), flag, arguments.print)?;
    runs.sort_by_key(|run| run.seed);
    let (mut failed, mut happened) = (Vec::new(), Happened::default());
    for of_seed in runs.chunk_by(|a, b| a.seed == b.seed) {
        let Run { seed, last, is_good, .. } = &of_seed[0];
        if let Some(other) = of_seed.iter().find(|other| other.last != *last) {
            bail!("seed {seed} of {flag} is not deterministic:\n  {last}\n  {}", other.last);
        }
        println!("seed {seed}: {last}");
        happened.add(last.split("; ").nth(1).unwrap_or_default());
        failed.extend((!is_good).then_some(*seed));
    }
    println!(
        "{flag}: seeds {seeds:?}, {} failed {failed:?}, {:.1?}",
        failed.len(),
        began.elapsed()
    );
    for seed in &failed {
        println!("  to repeat it: make sim ARGS=\"--one {seed} {flag} --print\"");
    }
    // The scenario with rules has no clients, and checks by itself that the evaluator has changed.
    let too_rare =
        if scenario.has_rules { Vec::new() } else { happened.too_rare(scenario.is_damaged) };
    too_rare.iter().for_each(|what| println!("  too little happened: {what}"));
    Ok(failed.is_empty() && too_rare.is_empty())
}

/// Whether one of the seeds catches the injected bug. The first that does is enough.
fn catches(arguments: &Arguments, flag: &str, seeds: std::ops::Range<u64>) -> anyhow::Result<bool> {
    for seed in seeds {
        let Run { last, is_good, panicked, .. } = run(seed, flag, arguments.print)?;
        if panicked {
            println!("{flag}: seed {seed} {last}");
        } else if !is_good {
            println!("{flag}: caught by seed {seed}: {last}");
            return Ok(true);
        }
    }
    println!("{flag}: not caught by {} seeds", arguments.seeds);
    Ok(false)
}

/// The result of one seed's process.
struct Run {
    seed: u64,
    is_good: bool,
    /// A panic does not count as catching an injected bug, since no invariant has seen it.
    panicked: bool,
    /// The last line of the output.
    last: String,
}

/// Runs as many seeds at a time as there are processors.
fn run_all(seeds: Vec<u64>, flag: &str, print: bool) -> anyhow::Result<Vec<Run>> {
    let seeds = Mutex::new(seeds.into_iter());
    let next = || seeds.lock().expect("nothing panics while it is held").next();
    let work = || Vec::from_iter(std::iter::from_fn(next).map(|seed| run(seed, flag, print)));
    thread::scope(|scope| {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let workers = Vec::from_iter((0..threads).map(|_| scope.spawn(work)));
        workers
            .into_iter()
            .flat_map(|worker| worker.join().expect("it only waits for processes"))
            .collect()
    })
}

fn run(seed: u64, flag: &str, print: bool) -> anyhow::Result<Run> {
    let mut command = Command::new(std::env::current_exe().context("cannot find this binary")?);
    command.args(["--one", &seed.to_string(), flag]).args(print.then_some("--print"));
    let output = command.output().context("cannot run the process of a seed")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let mut lines: Vec<&str> = text.lines().collect();
    let panic = String::from_utf8_lossy(&output.stderr);
    let finished = lines.last().is_some_and(|line| line.contains(" events; "));
    let last = if finished {
        lines.pop().unwrap_or_default().to_owned()
    } else {
        let said = panic.lines().find(|line| !line.is_empty() && !line.starts_with("thread '"));
        format!("panicked: {}", said.unwrap_or("and said nothing"))
    };
    lines.iter().skip(1).for_each(|line| println!("{line}"));
    Ok(Run { seed, is_good: output.status.success(), panicked: !finished, last })
}
