//! The losses that one sender has reported. The cluster records them in its metadata, whose last
//! changes a restore may lack. So the sender repeats them in each new timeline (decision 0087).
//!
//! The file has the reports as length-delimited protobuf messages, followed by their XXH3 hash.

use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use tokio::time::sleep;
use tracing::warn;
use tributary_disk::Files;
use tributary_proto::ShardId;
use tributary_proto::link::ReportLoss;
use tributary_time::Timestamp;
use xxhash_rust::xxh3::xxh3_64;

/// The maximum number of loss reports that are kept. Beyond it, the oldest is forgotten.
const MAX_REPORTS: usize = 8;
const READ_RETRIES: usize = 10;
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The loss reports that one shard's sender has sent, kept in a file. Disk errors are only logged,
/// because the edge must still deliver the data that it has.
pub(crate) struct ReportedLosses {
    files: Arc<dyn Files>,
    path: String,
    /// The reports, oldest first. `None` until the file has been read.
    reports: Option<Vec<ReportLoss>>,
}

impl ReportedLosses {
    pub(crate) fn new(files: Arc<dyn Files>, dir: &str, ShardId(shard): ShardId) -> Self {
        ReportedLosses { files, path: format!("{dir}/reported-losses-{shard}"), reports: None }
    }

    pub(crate) async fn all(&mut self) -> Vec<ReportLoss> {
        if self.reports.is_none() {
            match self.read().await {
                Ok(reports) => self.reports = Some(reports),
                Err(error) => {
                    let path = &self.path;
                    warn!(path, error, "earlier losses cannot be reported again; check the disk");
                }
            }
        }
        self.reports.clone().unwrap_or_default()
    }

    /// Saves a loss report that was sent at `sent_at`, so that it can be repeated after a restore.
    /// Its period is made to end by that time. Otherwise each repetition would be a new loss that
    /// lasts until the present.
    pub(crate) async fn add(&mut self, mut report: ReportLoss, sent_at: Timestamp) {
        report.to_ms = report.to_ms.min(sent_at.as_ms());
        let mut reports = self.all().await;
        let is_retry = |last: &mut ReportLoss| {
            (last.shard, last.from_ms) == (report.shard, report.from_ms)
                && last.to_ms <= report.to_ms
        };
        reports.pop_if(is_retry);
        reports.push(report);
        reports.drain(..reports.len().saturating_sub(MAX_REPORTS));
        if let Err(error) = self.files.replace(&self.path, encode(&reports).into()).await {
            warn!(%error, "the report of a loss cannot be saved; check the disk");
        }
        self.reports = Some(reports);
    }

    async fn read(&self) -> Result<Vec<ReportLoss>, String> {
        let mut stored = self.files.read(&self.path).await;
        for _ in 0..READ_RETRIES {
            if stored.is_ok() {
                break;
            }
            sleep(RETRY_AFTER).await;
            stored = self.files.read(&self.path).await;
        }
        match stored.map_err(|error| error.to_string())? {
            Some(stored) => decode(&stored).ok_or_else(|| "the file is damaged".into()),
            None => Ok(Vec::new()),
        }
    }
}

pub(crate) fn encode(reports: &[ReportLoss]) -> Vec<u8> {
    let mut bytes: Vec<_> =
        reports.iter().flat_map(Message::encode_length_delimited_to_vec).collect();
    bytes.extend(xxh3_64(&bytes).to_le_bytes());
    bytes
}

pub(crate) fn decode(stored: &[u8]) -> Option<Vec<ReportLoss>> {
    let (mut rest, hash) = stored.split_last_chunk()?;
    if xxh3_64(rest) != u64::from_le_bytes(*hash) {
        return None;
    }
    let mut reports = Vec::new();
    while !rest.is_empty() {
        reports.push(ReportLoss::decode_length_delimited(&mut rest).ok()?);
    }
    Some(reports)
}

#[cfg(test)]
mod tests {
    use tributary_disk::memory::{Fault, MemoryDisk, Operation};

    use super::*;

    fn report(from_ms: i64, to_ms: i64) -> ReportLoss {
        ReportLoss { from_ms: Some(from_ms), to_ms, ..ReportLoss::default() }
    }

    #[tokio::test]
    async fn the_latest_reports_outlast_a_restart_and_retries_displace_none() {
        let disk = Arc::new(MemoryDisk::new());
        disk.create_dir("edge").await.unwrap();
        let open = || ReportedLosses::new(disk.clone(), "edge", ShardId(0));
        for from_ms in 0..10 {
            for sent_at in [100, 200].map(Timestamp::from_ms) {
                open().add(report(from_ms, i64::MAX), sent_at).await;
            }
        }
        assert_eq!(
            open().all().await,
            (2..10).map(|from_ms| report(from_ms, 200)).collect::<Vec<_>>()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn reports_are_found_although_the_first_reads_fail() {
        let disk = Arc::new(MemoryDisk::new());
        disk.create_dir("edge").await.unwrap();
        let open = || ReportedLosses::new(disk.clone(), "edge", ShardId(0));
        open().add(report(1, 2), Timestamp::from_ms(100)).await;

        disk.fail(Fault { times: 3, ..Fault::always(Operation::Read) });
        assert_eq!(open().all().await, [report(1, 2)]);

        let mut losses = open();
        disk.fail(Fault::always(Operation::Read));
        assert!(losses.all().await.is_empty());
        disk.clear_faults();
        assert_eq!(losses.all().await, [report(1, 2)]);
    }

    #[tokio::test]
    async fn the_file_of_release_0_1_0_is_read() {
        let stored = b"\x06\x18\x03\x20\x02\x28\x04\x02\x28\x08\x76\x1d\x49\x31\x89\xc7\x75\x48";
        let disk = Arc::new(MemoryDisk::new());
        disk.create_dir("edge").await.unwrap();
        disk.replace("edge/reported-losses-3", stored.to_vec().into()).await.unwrap();
        let expected = [
            ReportLoss { shard: Some(3), ..report(1, 2) },
            ReportLoss { to_ms: 4, ..ReportLoss::default() },
        ];
        assert_eq!(ReportedLosses::new(disk, "edge", ShardId(3)).all().await, expected);
    }

    #[test]
    fn each_damaged_or_missing_byte_is_noticed() {
        let stored = encode(&[report(1, 2), report(3, 4)]);
        for position in 0..stored.len() {
            let mut damaged = stored.clone();
            damaged[position] ^= 1;
            assert_eq!(decode(&damaged), None);
            assert_eq!(decode(&stored[..position]), None);
        }
    }
}
