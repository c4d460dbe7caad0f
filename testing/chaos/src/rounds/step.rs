//! One write or sync fails: the first of a load, then the second, and so on. The product must
//! reject what it cannot make durable, and continue without a restart.

use std::time::Duration;

use anyhow::{Context, bail};
use tokio::time::{Instant, sleep};
use tributary_test_client::{Status, post};

use super::Trial;
use super::eio::{JOURNAL, LOG, SHARDS};
use crate::disk::Step;

/// The number of rounds in which the same step fails: in each folder, with ENOSPC and with EIO.
const WAYS: u64 = 6;
/// How long the product may take to reach a step, or to write a checkpoint afterwards. A shard that
/// failed is opened anew within a second.
const LIMIT: Duration = Duration::from_secs(60);
/// Time between two flushes. Shards write at each flush.
const FLUSH: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn round(trial: &mut Trial, number: u64) -> anyhow::Result<()> {
    if !trial.begin().await? {
        return Ok(());
    }
    let within = [JOURNAL, LOG, SHARDS][(number % 3) as usize];
    let step = Step { within, steps: 1 + (number - 1) / WAYS, is_full: number.is_multiple_of(2) };
    let load = trial.take_clients()?.load(trial.server.ports());
    let disk = trial.place.disk().context("this mode has a disk of its own")?.power();
    disk.faults(|faults| faults.fail_step = Some(step));
    let port = trial.server.api_port();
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
    trial.pause(50, 300).await;
    trial.clients = Some(load.stop().await?);
    trial.drain().await?;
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
