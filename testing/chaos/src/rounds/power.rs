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

use super::Trial;
use crate::disk::{Power, Trap};

/// The folders in which a power cut is triggered. Acknowledgements depend on the journal and the
/// log.
const PLACES: [&str; 5] = ["journal/", "journal/", "log/", "shards/", ""];

/// The steps of the outbox at which a start usually flushes the windows that it has recovered.
/// Opening the log takes a write and a sync, and a write of cursors may come next.
const RECOVERED_FLUSH: RangeInclusive<u64> = 3..=6;

pub(super) async fn round(trial: &mut Trial) -> anyhow::Result<()> {
    if !trial.server.is_running() {
        // While a node runs, most writes to the outbox are cursors, so only a start lets a cut be
        // aimed at a flush.
        if trial.rng.gen_bool(0.5) {
            cut_during_start(trial, &["outbox/"], RECOVERED_FLUSH, 10_000).await?;
        }
        if trial.rng.gen_bool(0.15) {
            let longest_ms = trial.rng.gen_range(0..=1500);
            cut_during_start(trial, &PLACES, 1..=600, longest_ms).await?;
        }
    }
    if !trial.begin().await? {
        return Ok(());
    }
    if trial.rng.gen_bool(0.5) {
        set_trap(trial, &PLACES, 1..=300)?;
    }
    let load = trial.take_clients()?.load(trial.server.ports());
    let power = power(trial)?;
    tokio::select! {
        () = power.sprung() => {}
        () = trial.pause_for_load() => {}
    }
    trial.note_duplicates().await;
    cut(trial).await?;
    trial.clients = Some(load.stop().await?);
    Ok(())
}

/// Starts the product, and cuts the power at one of the steps, or after `longest_ms`.
async fn cut_during_start(
    trial: &mut Trial,
    places: &[&'static str],
    steps: RangeInclusive<u64>,
    longest_ms: u64,
) -> anyhow::Result<()> {
    set_trap(trial, places, steps)?;
    trial.server.spawn()?;
    let power = power(trial)?;
    let _ = timeout(Duration::from_millis(longest_ms), power.sprung()).await;
    cut(trial).await
}

fn set_trap(
    trial: &mut Trial,
    places: &[&'static str],
    steps: RangeInclusive<u64>,
) -> anyhow::Result<()> {
    let within = places[trial.rng.gen_range(0..places.len())];
    let trap = Trap { within, steps: trial.rng.gen_range(steps) };
    power(trial)?.faults(|faults| faults.trap = Some(trap));
    Ok(())
}

fn power(trial: &mut Trial) -> anyhow::Result<Arc<Power>> {
    let disk = trial.place.disk().context("this mode has a disk of its own")?;
    Ok(disk.power().clone())
}

pub(super) async fn cut(trial: &mut Trial) -> anyhow::Result<()> {
    let power = power(trial)?;
    power.hold();
    trial.kill(|| power.release()).await?;
    let seed = trial.rng.r#gen();
    trial.place.disk().context("this mode has a disk of its own")?.cut(seed).await
}
