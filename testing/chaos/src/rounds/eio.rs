//! Syncs of the journal, of the shards or of their log fail for a while, or writes find no space.
//! The product must reject what it cannot make durable, and recover by itself when the fault ends:
//! accept requests again, and resend to its shards what they could not store. Then it may be
//! killed, or the power may fail.

use anyhow::Context;
use rand::Rng;

use super::{Trial, power};
use crate::disk::Failing;
use crate::oracle;

pub(super) const JOURNAL: &str = "journal/";
pub(super) const SHARDS: &str = "shards/";
/// The folder of the log that all shards share.
pub(super) const LOG: &str = "log/";

pub(super) async fn round(trial: &mut Trial) -> anyhow::Result<()> {
    if !trial.begin().await? {
        return Ok(());
    }
    let load = trial.take_clients()?.load(trial.server.ports());
    trial.pause(50, 500).await;
    let fault = match trial.rng.gen_range(0..20) {
        // A slow machine does not get through many syncs before the fault ends, and would never see
        // one succeed after a failure.
        0..=5 => DiskFault { syncs: 1, ..DiskFault::default() },
        6..=10 => DiskFault { syncs: trial.rng.gen_range(2..=20), ..DiskFault::default() },
        11..=14 => DiskFault { syncs: u64::MAX, ..DiskFault::default() },
        15 => DiskFault { within: LOG, syncs: trial.rng.gen_range(1..=20), ..DiskFault::default() },
        16 => {
            DiskFault { within: SHARDS, syncs: trial.rng.gen_range(1..=40), ..DiskFault::default() }
        }
        _ => {
            DiskFault { free_bytes: Some(trial.rng.gen_range(0..64 << 10)), ..DiskFault::default() }
        }
    };
    set(trial, fault)?;
    if fault.within != JOURNAL {
        // The shards and their log sync when windows are flushed.
        tokio::time::sleep(oracle::until_flush()).await;
        trial.pause(20, 400).await;
        set(trial, DiskFault::default())?;
        trial.clients = Some(load.stop().await?);
        // The product has to recover without a restart.
        return trial.check().await;
    }
    trial.pause(20, 400).await;
    if trial.rng.gen_bool(0.25) {
        power::cut(trial).await?;
        trial.clients = Some(load.stop().await?);
        return set(trial, DiskFault::default());
    }
    set(trial, DiskFault::default())?;
    if trial.rng.gen_bool(0.3) {
        trial.pause(0, 50).await;
        power::cut(trial).await?;
        trial.clients = Some(load.stop().await?);
        return Ok(());
    }
    trial.clients = Some(load.stop().await?);
    // The product has to accept the waiting requests without a restart.
    trial.drain().await?;
    trial.note_duplicates().await;
    match trial.rng.gen_range(0..3) {
        0 => {}
        1 => trial.kill(|| ()).await?,
        _ => power::cut(trial).await?,
    }
    Ok(())
}

/// A temporary disk fault. The default value is no fault.
#[derive(Clone, Copy)]
struct DiskFault {
    within: &'static str,
    syncs: u64,
    free_bytes: Option<u64>,
}

impl Default for DiskFault {
    fn default() -> Self {
        DiskFault { within: JOURNAL, syncs: 0, free_bytes: None }
    }
}

fn set(trial: &mut Trial, fault: DiskFault) -> anyhow::Result<()> {
    let disk = trial.place.disk().context("this mode has a disk of its own")?;
    disk.power().faults(|faults| {
        faults.fail_sync = Some(Failing { within: fault.within, syncs: fault.syncs });
        faults.free_bytes = fault.free_bytes;
    });
    Ok(())
}
