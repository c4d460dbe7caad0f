//! Syncs of the journal, of the shards or of their log fail for a while, or writes find no space.
//! The product must reject what it cannot make durable, and recover by itself when the fault ends:
//! accept requests again, and resend to its shards what they could not store. Then it may be
//! killed, or the power may fail.

use anyhow::Context;
use rand::Rng;

use super::{Run, power};
use crate::disk::Failing;
use crate::oracle;

pub(super) const JOURNAL: &str = "journal/";
pub(super) const SHARDS: &str = "shards/";
/// The folder of the log that all shards share.
pub(super) const LOG: &str = "log/";

pub(super) async fn round(run: &mut Run) -> anyhow::Result<()> {
    if !run.begin().await? {
        return Ok(());
    }
    let load = run.take_crew()?.load(run.server.ports());
    run.pause(50, 500).await;
    let wrong = match run.rng.gen_range(0..20) {
        // A slow machine does not get through many syncs before the fault ends, and would never see
        // one succeed after a failure.
        0..=5 => Wrong { syncs: 1, ..Wrong::default() },
        6..=10 => Wrong { syncs: run.rng.gen_range(2..=20), ..Wrong::default() },
        11..=14 => Wrong { syncs: u64::MAX, ..Wrong::default() },
        15 => Wrong { within: LOG, syncs: run.rng.gen_range(1..=20), ..Wrong::default() },
        16 => Wrong { within: SHARDS, syncs: run.rng.gen_range(1..=40), ..Wrong::default() },
        _ => Wrong { free_bytes: Some(run.rng.gen_range(0..64 << 10)), ..Wrong::default() },
    };
    set(run, wrong)?;
    if wrong.within != JOURNAL {
        // The shards and their log sync when windows are flushed.
        tokio::time::sleep(oracle::until_flush()).await;
        run.pause(20, 400).await;
        set(run, Wrong::default())?;
        run.crew = Some(load.stop().await?);
        // The product has to recover without a restart.
        return run.check().await;
    }
    run.pause(20, 400).await;
    if run.rng.gen_bool(0.25) {
        power::cut(run).await?;
        run.crew = Some(load.stop().await?);
        return set(run, Wrong::default());
    }
    set(run, Wrong::default())?;
    if run.rng.gen_bool(0.3) {
        run.pause(0, 50).await;
        power::cut(run).await?;
        run.crew = Some(load.stop().await?);
        return Ok(());
    }
    run.crew = Some(load.stop().await?);
    // The product has to accept the waiting requests without a restart.
    run.drain().await?;
    run.note_duplicates().await;
    match run.rng.gen_range(0..3) {
        0 => {}
        1 => run.kill(|| ()).await?,
        _ => power::cut(run).await?,
    }
    Ok(())
}

/// A temporary disk fault. The default value is no fault.
#[derive(Clone, Copy)]
struct Wrong {
    within: &'static str,
    syncs: u64,
    free_bytes: Option<u64>,
}

impl Default for Wrong {
    fn default() -> Self {
        Wrong { within: JOURNAL, syncs: 0, free_bytes: None }
    }
}

fn set(run: &mut Run, wrong: Wrong) -> anyhow::Result<()> {
    let disk = run.place.disk().context("this mode has a disk of its own")?;
    disk.power().faults(|faults| {
        faults.fail_sync = Some(Failing { within: wrong.within, syncs: wrong.syncs });
        faults.free_bytes = wrong.free_bytes;
    });
    Ok(())
}
