//! The folder and the log stream that currently hold a shard's data.
//!
//! Both carry the same number, which a small file beside the folder states. To replace all data of
//! a shard, by an import or by nothing, the new data is first written completely under the next
//! number. Then the file is replaced:
//!
//! ```text
//! shards/00003         stream 3            the shard's data
//! shards/00003.1       stream 1·2¹⁶ + 3    the new data: rows, and a stream that begins after them
//! shards/00003.place   "1"                 from now on the new data is valid
//! ```
//!
//! So a crash leaves either the old data or the new. Folders and streams with other numbers are
//! deleted, at the next start at the latest.

use tracing::warn;
use tributary_disk::{Disk, DiskError, ErrorKind};
use tributary_proto::ShardId;
use tributary_wal::streams::{StreamId, StreamsHandle};

use crate::number::{self, Found};

/// The location of one version of a shard's data: a folder and a log stream, which carry the same
/// number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    shard: ShardId,
    /// The number of the folder and the stream. It wraps around to 0, since few numbers are in use
    /// at a time.
    number: u16,
}

const DIR: &str = "shards";
const CURRENT_SUFFIX: &str = ".place";

impl Place {
    pub(crate) fn first(shard: ShardId) -> Self {
        Place { shard, number: 0 }
    }

    /// Finds the shard's current data. If the file that states the number is missing or damaged,
    /// the only folder of the shard is used.
    pub(crate) async fn find(disk: &dyn Disk, shard: ShardId) -> tributary_disk::Result<Self> {
        let first = Place::first(shard);
        let path = first.current_file();
        let found = number::read(disk, &path).await?;
        if let Found::Number(number) = found {
            return Ok(Place { shard, number });
        }
        let mut places = Place::all(disk).await?;
        places.retain(|place| place.shard == shard);
        if found == Found::Nothing && (places.is_empty() || places.contains(&first)) {
            return Ok(first);
        }
        let &[place] = &places[..] else {
            let folders = places.len();
            let reason = format!(
                "it does not state which of {folders} folders is the shard's: restore it from a copy"
            );
            return Err(DiskError::new(ErrorKind::Corrupt, path, "read", reason));
        };
        warn!(path, "the file was damaged or missing, and is written again");
        place.make_current(disk).await?;
        Ok(place)
    }

    /// Makes this place the shard's current data, durably. After an error it is unknown whether the
    /// change has taken effect.
    pub(crate) async fn make_current(self, disk: &dyn Disk) -> tributary_disk::Result<()> {
        number::write(disk, &self.current_file(), self.number).await
    }

    /// Lists the places of all shards that have a folder on disk.
    pub(crate) async fn all(disk: &dyn Disk) -> tributary_disk::Result<Vec<Place>> {
        let names = disk.list(DIR).await?;
        Ok(names.iter().filter_map(|name| Place::parse(name)).collect())
    }

    pub(crate) fn shard(self) -> ShardId {
        self.shard
    }

    #[must_use]
    pub(crate) fn next(self) -> Self {
        Place { number: self.number.wrapping_add(1), ..self }
    }

    pub(crate) fn dir(self) -> String {
        let shard = self.shard.0;
        let number = self.number;
        if number == 0 { format!("{DIR}/{shard:05}") } else { format!("{DIR}/{shard:05}.{number}") }
    }

    /// The folder into which the files of an import are copied. It outlives a failed attempt.
    pub(crate) fn partial_dir(self) -> String {
        format!("{DIR}/{:05}.partial", self.shard.0)
    }

    pub(crate) async fn has_partial(self, disk: &dyn Disk) -> tributary_disk::Result<bool> {
        let dir = self.partial_dir();
        Ok(disk.list(DIR).await?.iter().any(|name| format!("{DIR}/{name}") == dir))
    }

    /// Renames the folder of a complete import to the folder of this place.
    pub(crate) async fn adopt_partial(self, disk: &dyn Disk) -> tributary_disk::Result<()> {
        disk.rename(&self.partial_dir(), &self.dir()).await?;
        disk.sync_dir(DIR).await
    }

    pub(crate) fn stream(self) -> StreamId {
        StreamId(u32::from(self.number) << 16 | u32::from(self.shard.0))
    }

    fn current_file(self) -> String {
        format!("{DIR}/{:05}{CURRENT_SUFFIX}", self.shard.0)
    }

    /// Deletes the shard's other folders and log streams. Must be called at start, when there are
    /// no queries. What cannot be deleted is tried again at the next start.
    pub(crate) async fn remove_others(self, disk: &dyn Disk, streams: &StreamsHandle) {
        let belongs_to_shard = |stream: &StreamId| stream.0 as u16 == self.shard.0;
        for stream in streams.reader().streams().into_iter().filter(belongs_to_shard) {
            if stream != self.stream()
                && let Err(error) = streams.drop_lazily(stream).await
            {
                warn!(shard = self.shard.0, %error, "an unused log stream is dropped at the next start");
            }
        }
        for other in Place::all(disk).await.unwrap_or_default() {
            if other.shard == self.shard && other != self {
                other.remove(disk).await;
            }
        }
    }

    pub(crate) async fn remove(self, disk: &dyn Disk) {
        if let Err(error) = disk.remove_dir(&self.dir()).await {
            let dir = self.dir();
            warn!(dir, %error, "an unused folder could not be deleted; the next start tries again");
        }
    }

    fn parse(name: &str) -> Option<Self> {
        let (shard, number) = name.split_once('.').unwrap_or((name, "0"));
        Some(Place { shard: ShardId(shard.parse().ok()?), number: number.parse().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tributary_disk::Files;
    use tributary_disk::memory::MemoryDisk;

    use super::*;

    #[test]
    fn each_number_has_its_own_folder_and_stream() {
        let first = Place::first(ShardId(3));
        let second = first.next();
        assert_eq!([first.dir(), second.dir()], ["shards/00003", "shards/00003.1"]);
        assert_eq!([first.stream(), second.stream()], [StreamId(3), StreamId(0x1_0003)]);
        for place in [first, second, Place { number: u16::MAX, ..first }] {
            assert_eq!(Place::parse(place.dir().trim_start_matches("shards/")), Some(place));
        }
        assert_eq!(Place { number: u16::MAX, ..first }.next(), first);
        for other in ["COUNT", "00003.place", "00003.partial", "00003.probe", "00003.place.new"] {
            assert_eq!(Place::parse(other), None, "{other}");
        }
    }

    #[tokio::test]
    async fn find_returns_the_place_that_was_made_current() {
        let disk = MemoryDisk::new();
        disk.create_dir(DIR).await.unwrap();
        let first = Place::find(&disk, ShardId(3)).await.unwrap();
        assert_eq!(first.number, 0);
        first.next().make_current(&disk).await.unwrap();
        assert_eq!(Place::find(&disk, ShardId(3)).await.unwrap(), first.next());
        assert_eq!(Place::find(&disk, ShardId(4)).await.unwrap().number, 0);
        disk.create_dir("shards/00003.1").await.unwrap();
        let damage = || disk.replace("shards/00003.place", Bytes::from_static(b"\0\0"));
        damage().await.unwrap();
        assert_eq!(
            Place::find(&disk, ShardId(3)).await.unwrap(),
            first.next(),
            "the file is damaged, and there is one folder"
        );
        assert_eq!(
            Place::find(&disk, ShardId(3)).await.unwrap(),
            first.next(),
            "the file was written again"
        );
        disk.remove("shards/00003.place").await.unwrap();
        assert_eq!(
            Place::find(&disk, ShardId(3)).await.unwrap(),
            first.next(),
            "the file is missing"
        );
        damage().await.unwrap();
        disk.create_dir("shards/00003").await.unwrap();
        let damaged = Place::find(&disk, ShardId(3)).await.unwrap_err().to_string();
        assert!(damaged.contains("2 folders"), "{damaged}");
    }
}
