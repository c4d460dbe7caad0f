//! Whatever has happened to the cluster and its bucket, a restore gives what the shards hold.

use std::sync::Arc;

use tributary_backup::{Bucket, Restore, RestoreTarget};
use tributary_core::{Core, Environment, Options};
use tributary_disk::memory::MemoryDisk;
use tributary_runtime::SystemClock;
use tributary_time::Timestamp;

use super::{Violation, violated};
use crate::clock::now;
use crate::oracle::{Tally, tally_of};

const NAME: &str = "the backup has what the shards have";

/// Checks that a restore from the backup gives `held`, the content of all shards at the time
/// `until`, or now if that is `None`.
pub(crate) async fn backup_has_all(
    source: &Bucket,
    shards: u16,
    until: Option<Timestamp>,
    held: &Tally,
) -> Result<(), Violation> {
    let problem = match Box::pin(restore_copy(source, shards, until)).await {
        Ok(restored) => restored.differs_from(held),
        Err(error) => Some(format!("{error:#}")),
    };
    problem.map_or(Ok(()), |what| violated(NAME, format!("until {until:?}: {what}")))
}

async fn restore_copy(
    source: &Bucket,
    shards: u16,
    until: Option<Timestamp>,
) -> anyhow::Result<Tally> {
    let disk = MemoryDisk::new();
    let restore = Restore { source, until, accepts_loss: false, target: RestoreTarget::Copy };
    restore.prepare(&disk, now()).await?;
    let mut options = Options::default();
    options.member.shards = shards;
    let usual = Environment::new(disk, Arc::new(SystemClock));
    let core =
        Core::start(Environment { restore_from: Some(source.clone()), ..usual }, options).await?;
    let mut restored = Tally::default();
    for view in core.handle().cluster.store().views() {
        restored.merge(&tally_of(&view.content().await?));
    }
    core.stop().await?;
    Ok(restored)
}
