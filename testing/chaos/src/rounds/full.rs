//! The disk fills up under load and empties again. The product must reject what it has no space
//! for, and accept requests again by itself; sometimes it is killed while the disk is full.

use std::time::{Duration, Instant};

use anyhow::Context;
use rand::Rng;

use super::Trial;

/// The interval at which freed space is filled again while the disk is meant to be full.
const REFILL: Duration = Duration::from_millis(15);

pub(super) async fn round(trial: &mut Trial) -> anyhow::Result<()> {
    if !trial.begin().await? {
        return Ok(());
    }
    let load = trial.take_clients()?.load(trial.server.ports());
    trial.pause(50, 500).await;
    let leave = if trial.rng.gen_bool(0.5) { 0 } else { trial.rng.gen_range(0..256 << 10) };
    let lasting = Duration::from_millis(trial.rng.gen_range(100..900));
    stay_full(trial, leave, lasting).await?;
    if trial.rng.gen_bool(0.7) {
        empty(trial)?;
        trial.clients = Some(load.stop().await?);
        // The product has to accept the waiting requests without a restart.
        trial.drain().await?;
        if trial.rng.gen_bool(0.5) {
            trial.note_duplicates().await;
            trial.kill(|| ()).await?;
        }
        return Ok(());
    }
    trial.kill(|| ()).await?;
    trial.clients = Some(load.stop().await?);
    if trial.rng.gen_bool(0.5) {
        // On a full disk, the product may start, or exit with an error.
        trial.server.spawn()?;
        stay_full(trial, leave, Duration::from_millis(500)).await?;
        trial.server.kill(|| ()).await?;
        trial.end_life();
    }
    empty(trial)
}

async fn stay_full(trial: &mut Trial, leave: u64, lasting: Duration) -> anyhow::Result<()> {
    let tmpfs = trial.place.tmpfs().context("this mode has a small disk")?;
    let until = Instant::now() + lasting;
    while Instant::now() < until {
        tmpfs.fill(leave)?;
        tokio::time::sleep(REFILL).await;
    }
    Ok(())
}

fn empty(trial: &mut Trial) -> anyhow::Result<()> {
    let tmpfs = trial.place.tmpfs().context("this mode has a small disk")?;
    tmpfs.empty()?;
    let free = tmpfs.free_bytes()?;
    // Otherwise a disk that is too small would look like a product that does not recover.
    anyhow::ensure!(free > 32 << 20, "only {free} bytes are free on the small disk when empty");
    Ok(())
}
