//! Fencing: keeps a restored cluster apart from the old one, and from other restores of the same
//! backup.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use tributary_time::{Millis, Timestamp};

use crate::error::{BackupError, Result, unless_damaged};
use crate::objects::bucket::Bucket;
use crate::objects::names::{GENERATIONS, GenerationName, MAX_CLOCK_OFFSET, RESTORES, RestoreName};
use crate::options::Options;

/// The longest time in which a running cluster has no new log entries, since each core stores its
/// own metrics.
const ENTRIES_EVERY: Duration = Duration::from_secs(15);
/// The greatest value of `backup.interval`.
const MAX_EVERY: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Fails if a cluster still uploads to the bucket. Clocks can differ, so it watches the bucket for
/// two intervals, unless the last upload was long ago.
pub(super) async fn check_abandoned(bucket: &Bucket, now: Timestamp) -> Result<()> {
    let from = now - MAX_CLOCK_OFFSET - Millis::from_duration(MAX_EVERY);
    let known = bucket.list_log(from, Timestamp::MAX).await?;
    let Some(&(last, bytes)) = known.last() else { return Ok(()) };
    let index = unless_damaged(bucket.log_index(last, bytes).await)?;
    let every = index.map_or(Options::default().every, |index| index.every.min(MAX_EVERY));
    let silence = 2 * every + ENTRIES_EVERY;
    let url = bucket.url.clone();
    info!("watching for {} s whether a cluster still uploads to {url}", silence.as_secs());
    let deadline = Instant::now() + silence;
    while Instant::now() < deadline {
        sleep(LOOK_EVERY).await;
        let listed = bucket.list_log(from, Timestamp::MAX).await?;
        if listed.iter().any(|object| known.binary_search(object).is_err()) {
            return Err(BackupError::InUse { url });
        }
    }
    Ok(())
}

/// The highest generation of the cluster that the bucket records as begun, or as reserved by a
/// restore. Each restore begins a new generation.
pub(super) async fn last_generation(bucket: &Bucket) -> Result<u16> {
    let fenced = bucket.names(GENERATIONS).await?.last().map(|GenerationName(last)| *last);
    let reserved = bucket.names::<RestoreName>(RESTORES).await?.last().map(|last| last.generation);
    Ok(fenced.max(reserved).unwrap_or_default())
}

/// Returns a generation after `last` that no other restore of this backup gets. Edges could not
/// tell two clusters of the same generation apart.
pub(super) async fn reserve_generation(
    source: &Bucket,
    cluster: &str,
    mut last: u16,
    must_be_writable: bool,
) -> Result<u16> {
    loop {
        last = last.checked_add(1).ok_or(BackupError::TooManyRestores)?;
        let name = RestoreName { generation: last, is_finished: false };
        // The content is not empty, since some tools do not copy empty objects.
        match source.create(name, cluster.to_owned().into()).await {
            Ok(true) => return Ok(last),
            Ok(false) => {}
            Err(error) if must_be_writable => return Err(error),
            Err(error) => {
                warn_of_read_only_source(source, &error);
                return Ok(last);
            }
        }
    }
}

/// Makes the cores of all earlier generations stop uploading to a bucket. Each looks only for the
/// generation after its own.
pub(super) async fn fence(bucket: &Bucket, cluster: &str, generation: u16) -> Result<()> {
    let existing: Vec<GenerationName> = bucket.names(GENERATIONS).await?;
    for name in (1..=generation).map(GenerationName) {
        if existing.binary_search(&name).is_err() {
            bucket.create(name, cluster.to_owned().into()).await?;
        }
    }
    Ok(())
}

pub(super) fn warn_of_read_only_source(source: &Bucket, error: &BackupError) {
    warn!(
        %error,
        "this restore cannot be recorded under {RESTORES}/ in {}, so do not restore that backup again once edges have connected to this cluster",
        source.url
    );
}
