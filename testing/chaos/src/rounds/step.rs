//! One write or sync fails: the first of a load, then the second, and so on. The product must
//! reject what it cannot make durable, and continue without a restart.

use std::time::Duration;

use anyhow::{Context, bail};
use tokio::time::{Instant, sleep};
use tributary_test_client::{Status, post};

use super::Run;
use super::eio::{JOURNAL, LOG, SHARDS};
use crate::disk::Step;

/// The number of rounds in which the same step fails: in each folder, with ENOSPC and with EIO.
const WAYS: u64 = 6;
/// A shard that failed is opened anew within a second.
const LIMIT: Duration = Duration::from_secs(60);
/// Time between two flushes. Shards write at each flush.
const FLUSH: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn round(run: &mut Run, number: u64) -> anyhow::Result<()> {
    if !run.begin().await? {
        return Ok(());
    }
    let within = [JOURNAL, LOG, SHARDS][(number % 3) as usize];
    let step = Step { within, steps: 1 + (number - 1) / WAYS, is_full: number.is_multiple_of(2) };
    let load = run.take_crew()?.load(run.server.ports());
    let disk = run.place.disk().context("this mode has a disk of its own")?.power();
    disk.faults(|faults| faults.fail_step = Some(step));
    let port = run.server.api_port();
    let began = Instant::now();
    while disk.faults(|faults| faults.fail_step.is_some()) {
        if began.elapsed() > LIMIT + FLUSH * step.steps as u32 {
            bail!("{step:?} is never reached");
        }
        if within == SHARDS {
            // Without a checkpoint the shards would not write for hours. The request may fail.
            post(port, CHECKPOINT).await?;
        }
        sleep(PAUSE).await;
    }
    run.pause(50, 300).await;
    run.crew = Some(load.stop().await?);
    run.drain().await?;
    let began = Instant::now();
    while post(port, CHECKPOINT).await?.status != Status::Http(204) {
        if began.elapsed() > LIMIT {
            bail!("after {step:?} no checkpoint goes well");
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

const CHECKPOINT: &str = "/api/v1/admin/tsdb/checkpoint";
