//! Flips bits in data that was synced, or takes it away.
//!
//! Only records in front of the last synced batch are damaged. In the last batch an edge cannot
//! distinguish damage from a torn write, so it could not report the loss.

use bytes::Bytes;
use madsim::rand::seq::SliceRandom;
use madsim::rand::{Rng, thread_rng};
use tributary_disk::Files;

use super::SimDisk;

const HEADER_BYTES: usize = 24;
const HEAD_BYTES: usize = 24;

/// The position of a record in its segment.
struct RecordPosition {
    path: String,
    index: u64,
    /// The records before this index were already synced when this record was written.
    vouched: u64,
    at: usize,
    end: usize,
}

impl SimDisk {
    /// Makes the disk as empty as a new one.
    pub(crate) async fn erase(&self) {
        super::Trouble::end(&self.memory);
        let disk = self.memory.reopen();
        for name in disk.list("").await.expect("the disk is sound") {
            // The name is that of a file or that of a folder.
            let _ = (disk.remove(&name).await, disk.remove_dir(&name).await);
        }
        disk.sync_dir("").await.expect("the disk is sound");
    }

    /// Flips a random bit of a file. Returns `None` if the file is missing or empty.
    pub(crate) async fn damage_file(&self, path: &str) -> Option<()> {
        let disk = self.memory.reopen();
        let mut bytes = disk.read(path).await.ok()??.to_vec();
        *bytes.choose_mut(&mut thread_rng())? ^= 1 << thread_rng().gen_range(0..8);
        disk.replace(path, bytes.into()).await.ok()
    }

    /// Removes up to eight records from the end of the log in a folder, although they were synced.
    pub(crate) async fn lose_last_writes(&self, dir: &str) -> Option<()> {
        let disk = self.memory.reopen();
        let path = format!(
            "{dir}/{}",
            disk.list(dir).await.ok()?.into_iter().rfind(|name| name.ends_with(".log"))?
        );
        let bytes = disk.read(&path).await.ok()??;
        let first_lost =
            records(&path, &bytes).into_iter().nth_back(thread_rng().gen_range(0..8))?;
        disk.replace(&path, bytes.slice(..first_lost.at)).await.ok()
    }

    /// Flips a bit in a record of the log in a folder, and returns which record that was.
    pub(crate) async fn damage(&self, dir: &str) -> Option<u64> {
        let disk = self.memory.reopen();
        let mut positions = Vec::new();
        for name in disk.list(dir).await.ok()? {
            let path = format!("{dir}/{name}");
            let bytes = disk.read(&path).await.ok()??;
            positions.extend(records(&path, &bytes));
        }
        let vouched = positions.last()?.vouched;
        positions.retain(|place| place.index < vouched);
        let RecordPosition { path, index, at, end, .. } = positions.choose(&mut thread_rng())?;
        let mut bytes = disk.read(path).await.ok()??.to_vec();
        bytes[thread_rng().gen_range(*at..*end)] ^= 1 << thread_rng().gen_range(0..8);
        disk.replace(path, bytes.into()).await.ok()?;
        Some(*index)
    }
}

/// Returns the positions of the records in a log segment, up to the first gap.
fn records(path: &str, bytes: &Bytes) -> Vec<RecordPosition> {
    let mut positions: Vec<RecordPosition> = Vec::new();
    let mut at = HEADER_BYTES;
    while at + HEAD_BYTES <= bytes.len() {
        let number = |from: usize, len: usize| {
            let bytes = bytes[at + from..at + from + len].iter().rev();
            bytes.fold(0u64, |number, byte| number << 8 | u64::from(*byte))
        };
        let end = number(4, 4) as usize + at + HEAD_BYTES;
        let index = number(8, 8);
        let vouched = number(16, 8);
        let follows = positions.last().is_none_or(|last| last.index + 1 == index);
        if end > bytes.len() || vouched > index || !follows {
            break;
        }
        positions.push(RecordPosition { path: path.to_owned(), index, vouched, at, end });
        at = end;
    }
    positions
}
