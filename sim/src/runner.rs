//! Runs many seeds, reports what they have reached, and shrinks the first one that fails.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Instant, UNIX_EPOCH};

use anyhow::{Result, ensure};
use clap::ValueEnum;
use parking_lot::Mutex;
use tributary_sim::{InjectedBug, RARE_PATHS, SCRIPTS};

use crate::arguments::Arguments;
use crate::job::{Job, Outcome};

/// One in this number of seeds is executed twice, to check that it is deterministic.
const REPEAT_EVERY: usize = 50;
/// The number of variants of a seed that shrinking tries without a fault before it keeps that
/// fault. One is not enough, since without the fault all others come at different times.
const VARIANTS: u64 = 4;
const TIMELINE_LINES: usize = 25;
/// From this number of seeds on, the command fails unless they reach half of the rare paths, since
/// seeds without faults would prove nothing.
const SEEDS_FOR_COVERAGE: usize = 16;

pub(crate) fn run(arguments: &Arguments) -> Result<bool> {
    let start = arguments.start.unwrap_or(UNIX_EPOCH.elapsed()?.as_millis() as u64);
    let began = Instant::now();
    println!("The first seed is {start}.");
    if arguments.bugs {
        return catch_bugs(arguments, start);
    }
    let scripts = if arguments.scripts { SCRIPTS } else { &[] };
    let scripts = scripts
        .iter()
        .map(|script| Job { script: Some(script.name.into()), ..arguments.job(start) });
    let scripts = run_all(scripts, true)?;
    let outcomes = run_all(jobs(arguments, start), arguments.keep_going)?;
    let simulated_s: f64 = outcomes
        .iter()
        .flat_map(|outcome| outcome.lines("simulated"))
        .flat_map(str::parse::<f64>)
        .sum();
    let reached = report_coverage(&outcomes);
    let failed: Vec<_> =
        scripts.iter().chain(&outcomes).filter(|outcome| outcome.failure.is_some()).collect();
    for Outcome { job, failure, .. } in &failed {
        println!("FAILED {job}: {}", failure.as_deref().unwrap_or_default());
    }
    println!(
        "{} seeds with {:.1} simulated hours and {} scripts ran in {:.0?}, and {} failed.",
        outcomes.len(),
        simulated_s / 3600.0,
        scripts.len(),
        began.elapsed(),
        failed.len()
    );
    if let Some(first) = failed.first() {
        if !arguments.keep_going {
            print_failure(&shrink(first.job.clone().run()?)?);
        }
        return Ok(false);
    }
    for first in outcomes.iter().step_by(REPEAT_EVERY) {
        ensure!(
            first.job.clone().run()?.lines("trace").eq(first.lines("trace")),
            "two runs with {} differ",
            first.job
        );
    }
    let is_usual = outcomes
        .iter()
        .all(|outcome| outcome.job.script.is_none() && outcome.job.without.is_empty());
    ensure!(
        !is_usual || outcomes.len() < SEEDS_FOR_COVERAGE || 2 * reached >= RARE_PATHS.len(),
        "the seeds have reached too few rare paths"
    );
    Ok(true)
}

fn jobs(arguments: &Arguments, start: u64) -> impl Iterator<Item = Job> {
    let began = Instant::now();
    let is_within_limit = move |seed: &u64| {
        arguments.seeds.map_or(began.elapsed() < arguments.time.get(), |seeds| seed - start < seeds)
    };
    (start..).take_while(is_within_limit).map(|seed| arguments.job(seed))
}

/// Runs as many jobs at a time as there are processors.
fn run_all(jobs: impl Iterator<Item = Job> + Send, keeps_going: bool) -> Result<Vec<Outcome>> {
    let jobs = Mutex::new(jobs);
    let has_failed = AtomicBool::new(false);
    let run_next = || {
        let job = jobs.lock().next()?;
        if !keeps_going && has_failed.load(Ordering::Relaxed) {
            return None;
        }
        let outcome = job.run();
        has_failed.fetch_or(
            !outcome.as_ref().is_ok_and(|outcome| outcome.failure.is_none()),
            Ordering::Relaxed,
        );
        Some(outcome)
    };
    let mut outcomes: Vec<_> = thread::scope(|scope| {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let workers: Vec<_> = (0..threads)
            .map(|_| scope.spawn(|| std::iter::from_fn(run_next).collect::<Vec<_>>()))
            .collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().expect("it only waits for processes"))
            .collect::<Result<_>>()
    })?;
    outcomes.sort_by_key(|outcome| outcome.job.seed);
    Ok(outcomes)
}

/// Prints how many seeds have reached each rare path, and returns the number of paths that were
/// reached at all.
fn report_coverage(outcomes: &[Outcome]) -> usize {
    println!("Seeds that reached each rare path, by the line that it logs:");
    let mut reached = 0;
    for path in RARE_PATHS {
        let seeds = outcomes
            .iter()
            .filter(|outcome| outcome.lines("reached").any(|line| line == *path))
            .count();
        println!("{seeds:>7}  {path}");
        reached += usize::from(seeds > 0);
    }
    reached
}

/// Shrinks a failed job, by switching off each fault without which the same invariant is still
/// violated.
fn shrink(mut failed: Outcome) -> Result<Outcome> {
    if failed.job.script.is_some() {
        return Ok(failed);
    }
    for fault in failed.job.plan().faults.into_keys() {
        let without = [&failed.job.without[..], &[fault]].concat();
        let variants = (0..VARIANTS).map(|offset| Job {
            variant: failed.job.variant + offset,
            without: without.clone(),
            ..failed.job.clone()
        });
        let same = run_all(variants, false)?
            .into_iter()
            .find(|outcome| outcome.invariant() == failed.invariant());
        println!(
            "Without {fault:?}, it {}.",
            if same.is_some() { "still fails" } else { "does not fail in this way" }
        );
        failed = same.unwrap_or(failed);
    }
    Ok(failed)
}

fn print_failure(failed: &Outcome) {
    let skipped = failed.lines("timeline").count().saturating_sub(TIMELINE_LINES);
    let timeline = failed.lines("timeline").skip(skipped);
    for line in failed.lines("plan").chain(timeline).chain(failed.failure.as_deref()) {
        println!("  {line}");
    }
    println!("To repeat it: make sim ARGS=\"{}\"", failed.job);
}

/// Injects each bug in turn, and returns whether some seed has caught every one. A panic does not
/// count as catching a bug, since no invariant has seen it. Nor does a seed that fails without the
/// bug too.
fn catch_bugs(arguments: &Arguments, start: u64) -> Result<bool> {
    let mut are_all_caught = true;
    'bugs: for bug in InjectedBug::value_variants() {
        for job in jobs(arguments, start) {
            let outcome = Job { bug: Some(*bug), ..job.clone() }.run()?;
            if let Some(invariant) = outcome.invariant().filter(|name| *name != "panic")
                && job.run()?.failure.is_none()
            {
                println!("{} violates: {invariant}", outcome.job);
                continue 'bugs;
            }
        }
        println!("{bug:?} is not caught");
        are_all_caught = false;
    }
    Ok(are_all_caught)
}
