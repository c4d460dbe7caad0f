//! The names of the objects. They hold all that is needed to choose among objects, so that a
//! listing suffices.

use std::fmt;

use tributary_proto::{ShardId, Timeline};
use tributary_time::{Millis, Timestamp};

/// The greatest difference between the clocks of two cores that is allowed for. It matters because
/// cores put their own times into the names.
pub(crate) const MAX_CLOCK_OFFSET: Millis = Millis::from_mins(10);

pub(crate) trait ObjectName: fmt::Display + Ord + Sized {
    /// Parses the path of an object. Returns `None` if the object is not of this kind. Such objects
    /// are left alone.
    fn parse(path: &str) -> Option<Self>;
}

/// The name of an object that makes earlier ones of its kind unnecessary, except for a restore of
/// an earlier time.
pub(crate) trait Dated: Ord {
    fn time(&self) -> Timestamp;
}

/// The newest of the objects in `names` that were written by `until`. A later timeline wins over a
/// later time, since the cores of an earlier timeline may have gone on uploading.
pub(crate) fn newest_until<N: Dated>(names: &[N], until: Timestamp) -> Option<&N> {
    names.iter().filter(|name| name.time() <= until).max()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogName {
    /// A time by which all entries in the object had been committed.
    pub(crate) time: Timestamp,
    pub(crate) random: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ManifestName {
    pub(crate) shard: ShardId,
    pub(crate) timeline: Timeline,
    /// The number of log entries that the tables contain. It orders the manifests of one timeline
    /// independently of clocks.
    pub(crate) entries: u64,
    /// A time by which all entries in the tables had been committed.
    pub(crate) time: Timestamp,
    /// The time from which log objects are needed to continue the tables. No earlier log object has
    /// later entries of the shard.
    pub(crate) log_from: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TableName {
    pub(crate) shard: ShardId,
    pub(crate) hash: u128,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StateName {
    /// The folder of the object, which says what it holds: [`METADATA`] or [`RULES`].
    pub(crate) folder: &'static str,
    pub(crate) generation: u16,
    pub(crate) time: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GenerationName(pub(crate) u16);

/// The name of an object that records a restore. A restore reserves its generation with one object,
/// and records its end with a second one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RestoreName {
    pub(crate) generation: u16,
    pub(crate) is_finished: bool,
}

pub(crate) const LOG: &str = "log";
pub(crate) const MANIFESTS: &str = "manifests";
pub(crate) const TABLES: &str = "tables";
pub(crate) const METADATA: &str = "metadata";
pub(crate) const RULES: &str = "rules";
pub(crate) const GENERATIONS: &str = "generations";
pub(crate) const RESTORES: &str = "restores";

/// The folder of one shard in [`MANIFESTS`] or [`TABLES`].
pub(crate) fn shard_folder(folder: &str, shard: ShardId) -> String {
    format!("{folder}/{:05}", shard.0)
}

/// The parts of a path after its folder.
fn parts<'a, const N: usize>(path: &'a str, folder: &str) -> Option<[&'a str; N]> {
    path.strip_prefix(folder)?
        .strip_prefix('/')?
        .split(['/', '-'])
        .collect::<Vec<_>>()
        .try_into()
        .ok()
}

fn parse_time(text: &str) -> Option<Timestamp> {
    text.parse().ok().map(Timestamp::from_ms)
}

impl fmt::Display for LogName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{LOG}/{:013}-{:016x}", self.time.as_ms(), self.random)
    }
}

impl ObjectName for LogName {
    fn parse(path: &str) -> Option<Self> {
        let [time, random] = parts(path, LOG)?;
        Some(LogName { time: parse_time(time)?, random: u64::from_str_radix(random, 16).ok()? })
    }
}

impl fmt::Display for ManifestName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ManifestName { shard, timeline: Timeline(timeline), time, entries, log_from } = *self;
        write!(
            f,
            "{}/{timeline}-{:013}-{entries}-{:013}",
            shard_folder(MANIFESTS, shard),
            time.as_ms(),
            log_from.as_ms()
        )
    }
}

impl ObjectName for ManifestName {
    fn parse(path: &str) -> Option<Self> {
        let [shard, timeline, time, entries, log_from] = parts(path, MANIFESTS)?;
        Some(ManifestName {
            shard: ShardId(shard.parse().ok()?),
            timeline: Timeline(timeline.parse().ok()?),
            time: parse_time(time)?,
            entries: entries.parse().ok()?,
            log_from: parse_time(log_from)?,
        })
    }
}

impl Dated for ManifestName {
    fn time(&self) -> Timestamp {
        self.time
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{:032x}", shard_folder(TABLES, self.shard), self.hash)
    }
}

impl ObjectName for TableName {
    fn parse(path: &str) -> Option<Self> {
        let [shard, hash] = parts(path, TABLES)?;
        Some(TableName {
            shard: ShardId(shard.parse().ok()?),
            hash: u128::from_str_radix(hash, 16).ok()?,
        })
    }
}

impl fmt::Display for StateName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}-{:013}", self.folder, self.generation, self.time.as_ms())
    }
}

impl ObjectName for StateName {
    fn parse(path: &str) -> Option<Self> {
        let folder = if path.starts_with(METADATA) { METADATA } else { RULES };
        let [generation, time] = parts(path, folder)?;
        Some(StateName { folder, generation: generation.parse().ok()?, time: parse_time(time)? })
    }
}

impl Dated for StateName {
    fn time(&self) -> Timestamp {
        self.time
    }
}

impl fmt::Display for GenerationName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{GENERATIONS}/{}", self.0)
    }
}

impl ObjectName for GenerationName {
    fn parse(path: &str) -> Option<Self> {
        let [generation] = parts(path, GENERATIONS)?;
        generation.parse().ok().map(GenerationName)
    }
}

impl fmt::Display for RestoreName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_finished { "finished" } else { "begun" };
        write!(f, "{RESTORES}/{}-{state}", self.generation)
    }
}

impl ObjectName for RestoreName {
    fn parse(path: &str) -> Option<Self> {
        let [generation, state @ ("begun" | "finished")] = parts(path, RESTORES)? else {
            return None;
        };
        Some(RestoreName { generation: generation.parse().ok()?, is_finished: state == "finished" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check<N: ObjectName + fmt::Debug>(name: N, pinned: &str) {
        assert_eq!(name.to_string(), pinned);
        assert_eq!(N::parse(pinned), Some(name));
        assert_eq!(N::parse(&format!("{pinned}.tmp")), None);
    }

    #[test]
    fn the_names_are_pinned() {
        let shard = ShardId(3);
        let time = Timestamp::from_ms(1_700_000_000_000);
        check(LogName { time, random: 255 }, "log/1700000000000-00000000000000ff");
        let manifest = ManifestName {
            shard,
            timeline: Timeline(2),
            time,
            entries: 40,
            log_from: Timestamp::from_ms(5),
        };
        check(manifest, "manifests/00003/2-1700000000000-40-0000000000005");
        check(TableName { shard, hash: 255 }, "tables/00003/000000000000000000000000000000ff");
        check(StateName { folder: RULES, generation: 1, time }, "rules/1-1700000000000");
        check(GenerationName(1), "generations/1");
        check(RestoreName { generation: 1, is_finished: false }, "restores/1-begun");
        check(RestoreName { generation: 1, is_finished: true }, "restores/1-finished");
    }
}
