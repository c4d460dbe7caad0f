//! Power cuts: the process dies, and the disk loses some or all of its unsynced data.
//!
//! Half of the cuts come at a step of the disk rather than at a time, so that they fall between a
//! write and its sync, or between two files.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use rand::Rng;
use tokio::time::timeout;

use super::Run;
use crate::disk::{Power, Trap};

/// The folders in which a power cut is triggered. Acknowledgements depend on the journal and the
/// log.
const PLACES: [&str; 5] = ["journal/", "journal/", "log/", "shards/", ""];

/// The steps of the outbox at which a start usually flushes the windows that it has recovered.
/// Opening the log takes a write and a sync, and a write of cursors may come next.
const RECOVERED_FLUSH: RangeInclusive<u64> = 3..=6;

pub(super) async fn round(run: &mut Run) -> anyhow::Result<()> {
    if !run.server.is_running() {
        // While a node runs, most writes to the outbox are cursors, so only a start lets a cut be
        // aimed at a flush.
        if run.rng.gen_bool(0.5) {
            cut_during_start(run, &["outbox/"], RECOVERED_FLUSH, 10_000).await?;
        }
        if run.rng.gen_bool(0.15) {
            let longest_ms = run.rng.gen_range(0..=1500);
            cut_during_start(run, &PLACES, 1..=600, longest_ms).await?;
        }
    }
    if !run.begin().await? {
        return Ok(());
    }
    if run.rng.gen_bool(0.5) {
        set_trap(run, &PLACES, 1..=300)?;
    }
    let load = run.take_crew()?.load(run.server.ports());
    let power = power(run)?;
    tokio::select! {
        () = power.sprung() => {}
        () = run.pause_for_load() => {}
    }
    run.note_duplicates().await;
    cut(run).await?;
    run.crew = Some(load.stop().await?);
    Ok(())
}

/// Starts the product, and cuts the power at one of the steps, or after `longest_ms`.
async fn cut_during_start(
    run: &mut Run,
    places: &[&'static str],
    steps: RangeInclusive<u64>,
    longest_ms: u64,
) -> anyhow::Result<()> {
    set_trap(run, places, steps)?;
    run.server.spawn()?;
    let power = power(run)?;
    let _ = timeout(Duration::from_millis(longest_ms), power.sprung()).await;
    cut(run).await
}

fn set_trap(
    run: &mut Run,
    places: &[&'static str],
    steps: RangeInclusive<u64>,
) -> anyhow::Result<()> {
    let within = places[run.rng.gen_range(0..places.len())];
    let trap = Trap { within, steps: run.rng.gen_range(steps) };
    power(run)?.faults(|faults| faults.trap = Some(trap));
    Ok(())
}

fn power(run: &mut Run) -> anyhow::Result<Arc<Power>> {
    let disk = run.place.disk().context("this mode has a disk of its own")?;
    Ok(disk.power().clone())
}

pub(super) async fn cut(run: &mut Run) -> anyhow::Result<()> {
    let power = power(run)?;
    power.hold();
    run.kill(|| power.release()).await?;
    let seed = run.rng.r#gen();
    run.place.disk().context("this mode has a disk of its own")?.cut(seed).await
}
