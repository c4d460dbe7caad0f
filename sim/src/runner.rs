//! Runs each seed in two processes, whose traces must be equal.
//!
//! A process is the only place where nothing is shared: addresses, hash keys and thread locals differ
//! between two of them, so if one of these leaks into the simulation, the two trace hashes differ.

use std::io::Write as _;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Instant;

use anyhow::{Context, bail};
use tributary_sim::{InjectedBug, Outcome, Scenario};

use crate::arguments::Arguments;
use crate::minima::Happened;

/// Runs one seed in this process. The last line of the output has the trace's hash and the verdict.
pub(crate) fn one(seed: u64, arguments: &Arguments) -> ExitCode {
    println!("seed {seed}");
    // With `RUST_LOG=tributary=debug`, the log of the nodes appears between the events.
    if let Ok(filter) = tracing_subscriber::EnvFilter::try_from_default_env() {
        tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).init();
    }
    let bug = if arguments.without_bug { None } else { arguments.injected_bugs.first().copied() };
    let (is_damaged, is_replicated) = (arguments.damaged, arguments.replicated);
    let scenario = Scenario {
        bug,
        is_damaged,
        is_replicated,
        is_changing: arguments.changing,
        has_rules: arguments.rules,
    };
    let outcome = tributary_sim::run(seed, scenario, arguments.print);
    let Outcome { trace, events, summary, .. } = &outcome;
    println!("{trace:016x} {events} events; {summary}; {}", outcome.verdict());
    // Nothing of the simulated world has to be taken down in order.
    let _ = std::io::stdout().flush();
    if outcome.violation.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

pub(crate) fn many(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let mut good = true;
    let usual = Scenario::default();
    let damaged = Scenario { is_damaged: true, ..usual };
    let replicated = Scenario { is_replicated: true, ..usual };
    let changing = Scenario { is_changing: true, ..replicated };
    let rules = Scenario { has_rules: true, ..replicated };
    let scenarios = match (arguments.damaged, arguments.replicated) {
        _ if !arguments.without_bug => vec![],
        (true, _) => vec![damaged],
        _ if arguments.rules => vec![rules],
        _ if arguments.changing => vec![changing],
        (_, true) => vec![replicated],
        _ if arguments.injected_bugs.is_empty() => vec![usual],
        _ => vec![usual, damaged, replicated, changing, rules],
    };
    for scenario in scenarios {
        good &= holds(arguments, scenario)?;
    }
    for bug in &arguments.injected_bugs {
        good &= catches(arguments, *bug)?;
    }
    Ok(if good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Whether no seed breaks anything, and enough happened in them.
fn holds(arguments: &Arguments, scenario: Scenario) -> anyhow::Result<bool> {
    let (name, flags) = match scenario {
        Scenario { is_damaged: true, .. } => ("damage", "--damage"),
        Scenario { has_rules: true, .. } => ("changing evaluator", "--rules"),
        Scenario { is_changing: true, .. } => ("changing cluster", "--changes"),
        Scenario { is_replicated: true, .. } => ("three cores", "--replicas"),
        _ => ("crash and heal", "--bug none"),
    };
    let began = Instant::now();
    let (mut failed, mut happened) = (Vec::new(), Happened::default());
    // Several cores take ten times as long. Unless they were asked for, a tenth of the seeds has to do.
    let is_short = scenario.is_replicated && !arguments.replicated;
    let count = if is_short { arguments.seeds.div_ceil(10) } else { arguments.seeds };
    for seed in seeds(arguments).take(count as usize) {
        let story = twice(seed, scenario, arguments.print)?;
        println!("seed {seed}: {}", story.last);
        happened.add(story.last.split("; ").nth(1).unwrap_or_default());
        if !story.is_good {
            failed.push(seed);
        }
    }
    println!("{name}: {count} seeds, {} failed {failed:?}, {:.1?}", failed.len(), began.elapsed());
    for seed in &failed {
        println!("  again: make sim ARGS=\"--one {seed} {flags} --print\"");
    }
    // The scenario with rules has no clients, and checks by itself that the evaluator has changed.
    let too_rare =
        if scenario.has_rules { Vec::new() } else { happened.too_rare(scenario.is_damaged) };
    too_rare.iter().for_each(|what| println!("  too little happened: {what}"));
    Ok(failed.is_empty() && too_rare.is_empty())
}

/// Whether one of the seeds catches the bug; the first that does is enough.
fn catches(arguments: &Arguments, bug: InjectedBug) -> anyhow::Result<bool> {
    let began = Instant::now();
    let scenario = Scenario { bug: Some(bug), ..Scenario::default() };
    for seed in seeds(arguments) {
        let story = twice(seed, scenario, arguments.print)?;
        if story.panicked {
            println!("{}: seed {seed} {}", bug.name(), story.last);
        } else if !story.is_good {
            println!(
                "{}: caught by seed {seed} after {:.1?}: {}",
                bug.name(),
                began.elapsed(),
                story.last
            );
            return Ok(true);
        }
    }
    println!("{}: not caught by {} seeds", bug.name(), arguments.seeds);
    Ok(false)
}

fn seeds(arguments: &Arguments) -> std::ops::Range<u64> {
    arguments.start..arguments.start + arguments.seeds
}

struct Story {
    is_good: bool,
    /// Which says nothing of what the invariants see.
    panicked: bool,
    last: String,
}

fn twice(seed: u64, scenario: Scenario, print: bool) -> anyhow::Result<Story> {
    let children = [start(seed, scenario, print)?, start(seed, scenario, false)?];
    let [first, second] = children.map(finish);
    let (first, second) = (first?, second?);
    if first.last != second.last {
        bail!("seed {seed} is not deterministic:\n  {}\n  {}", first.last, second.last);
    }
    Ok(first)
}

fn start(seed: u64, scenario: Scenario, print: bool) -> anyhow::Result<Child> {
    let myself = std::env::current_exe().context("where this binary is")?;
    let mut command = Command::new(myself);
    command.args([
        "--one",
        &seed.to_string(),
        "--bug",
        scenario.bug.map_or("none", InjectedBug::name),
    ]);
    if scenario.is_damaged {
        command.arg("--damage");
    }
    if scenario.has_rules {
        command.arg("--rules");
    } else if scenario.is_replicated {
        command.arg(if scenario.is_changing { "--changes" } else { "--replicas" });
    }
    if print {
        command.arg("--print");
    }
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().context("starting a process for one seed")
}

fn finish(child: Child) -> anyhow::Result<Story> {
    let output = child.wait_with_output().context("waiting for a seed's process")?;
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
    Ok(Story { is_good: output.status.success(), panicked: !finished, last })
}
