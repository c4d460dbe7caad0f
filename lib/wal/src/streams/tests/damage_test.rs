//! Tests that damage never leads to a wrong record, and is reported for the right stream if
//! possible.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::model::{Model, append, drop_stream, open, purge, put, restart, truncate};
use crate::crash_test::run;
use crate::record;
use crate::segment::HEADER_BYTES;
use crate::streams::records::item::Item;
use crate::streams::{
    Damage, Index, MetadataKey, Recovered, StreamError, StreamId, StreamOp, StreamReader,
};
use tributary_disk::Files;
use tributary_disk::memory::MemoryDisk;

const LONG: &str = "some bytes that fill segments, so that the streams stand in several of them";
/// A stream whose records are in separate batches at the very end. Damage there looks like a torn
/// tail.
const LAST: u32 = 99;

/// Fills one segment and two more. The first and the last contain each kind of record.
fn history() -> Vec<Vec<StreamOp>> {
    let mut batches = Vec::new();
    for round in 0..3 {
        let at = round * 40;
        batches
            .push(vec![append(1, at, &["a", "b", "c", "d"]), put(1, 0, &format!("vote {round}"))]);
        batches.push(vec![
            truncate(1, at + 2),
            append(1, at + 2, &["other c", "other d"]),
            put(2, 1, "x"),
        ]);
        batches.push(vec![append(2, round * 3, &["e", "f", "g"]), purge(1, at + 1)]);
        batches.push(vec![append(3, 5, &["dropped"]), drop_stream(3), append(3, 5, &["anew"])]);
        for n in 0..6 {
            batches.push(vec![append(4, round * 12 + n * 2, &[LONG, LONG])]);
        }
        batches.push(vec![purge(4, round * 12 + 8)]);
        if round < 2 {
            batches.push(vec![drop_stream(3), restart(1, at + 40)]);
        }
    }
    batches
}

struct Log {
    disk: MemoryDisk,
    files: BTreeMap<String, Bytes>,
    expected: Model,
    /// All records that were ever appended, by stream and index.
    written: BTreeSet<(u32, u64, Bytes)>,
}

impl Log {
    async fn new() -> Log {
        let disk = MemoryDisk::new();
        let mut streams = open(&disk).await.unwrap().0;
        let mut written = BTreeSet::new();
        let mut write = async |ops: &[StreamOp]| {
            for op in ops {
                if let StreamOp::Append { stream, first, records } = op {
                    let records = (first.0..).zip(records.iter().cloned());
                    written.extend(records.map(|(index, record)| (stream.0, index, record)));
                }
            }
            for answer in streams.write(ops).await.unwrap() {
                answer.unwrap();
            }
        };
        for ops in history() {
            write(&ops).await;
        }
        let usage = streams.reader().usage();
        assert!(usage.copied_records > 0, "{usage:?}");
        let expected = Model::read(&streams.reader(), 100).await.unwrap();
        let last = [append(LAST, 0, &["last"])];
        streams.write(&last).await.unwrap();
        let mut files = BTreeMap::new();
        for name in disk.list("log").await.unwrap() {
            let path = format!("log/{name}");
            files.insert(path.clone(), disk.read(&path).await.unwrap().unwrap());
        }
        assert!(files.len() > 1, "{:?}", files.keys());
        Log { disk, files, expected, written }
    }

    /// Opens a copy of the log with some bytes changed.
    async fn open_with(
        &self,
        path: &str,
        change: impl FnOnce(&mut Vec<u8>),
    ) -> (StreamReader, Recovered) {
        let mut change = Some(change);
        for name in self.disk.list("log").await.unwrap() {
            self.disk.remove(&format!("log/{name}")).await.unwrap();
        }
        for (known, bytes) in &self.files {
            let mut bytes = bytes.to_vec();
            if known == path
                && let Some(change) = change.take()
            {
                change(&mut bytes);
            }
            self.disk.replace(known, bytes.into()).await.unwrap();
        }
        let (streams, recovered) = open(&self.disk).await.unwrap();
        (streams.reader(), recovered)
    }

    /// The start, end and content of each record in a file.
    fn records(&self, path: &str) -> Vec<(usize, usize, Item)> {
        let bytes = &self.files[path];
        let mut at = HEADER_BYTES;
        let mut found = Vec::new();
        while let Some(record) = record::parse(&bytes.slice(at..)) {
            let end = at + record.size() as usize;
            found.push((at, end, Item::parse(&record.payload).unwrap()));
            at = end;
        }
        assert_eq!(at, bytes.len());
        found
    }
}

/// The records that can be read after damage, and those that are lost.
#[derive(Debug, Default)]
struct Seen {
    records: BTreeSet<(u32, u64, Bytes)>,
    lost: BTreeSet<(u32, u64)>,
    lost_metadata: BTreeSet<(u32, u8)>,
    /// The bounds and metadata of each stream.
    frame: BTreeMap<u32, (u64, u64, BTreeMap<u8, Bytes>)>,
}

async fn read_all(reader: &StreamReader) -> Seen {
    let mut seen = Seen::default();
    for stream in reader.streams().into_iter().filter(|stream| stream.0 != LAST) {
        let bounds = reader.bounds(stream).unwrap();
        for index in (bounds.start.0..bounds.end.0).map(Index) {
            match reader.read(stream, index..index.next(), 0).await {
                Ok(found) => {
                    let [(at, record)] = &found[..] else { panic!("{found:?}") };
                    assert_eq!(*at, index);
                    seen.records.insert((stream.0, index.0, record.clone()));
                }
                Err(StreamError::Lost { index, .. }) => drop(seen.lost.insert((stream.0, index.0))),
                Err(error) => panic!("{error}"),
            }
        }
        let mut metadata = BTreeMap::new();
        for key in 0..4 {
            match reader.metadata(stream, MetadataKey(key)) {
                Ok(Some(value)) => drop(metadata.insert(key, value)),
                Ok(None) => {}
                Err(_) => drop(seen.lost_metadata.insert((stream.0, key))),
            }
        }
        seen.frame.insert(stream.0, (bounds.start.0, bounds.end.0, metadata));
    }
    seen
}

/// Checks that the reported damage is what cannot be read. Returns whether any stream may have lost
/// records.
fn check_reported(seen: &Seen, recovered: &Recovered, when: &str) -> bool {
    let mut lost = BTreeSet::new();
    let mut lost_metadata = BTreeSet::new();
    let mut any = false;
    for damage in &recovered.damaged {
        match damage {
            Damage::Records { stream, from, to } => {
                lost.extend((from.0..to.0).map(|index| (stream.0, index)));
            }
            Damage::Metadata { stream, key } => drop(lost_metadata.insert((stream.0, key.0))),
            Damage::AnyStream { records } => any = *records > 0,
        }
        assert!(!damage.to_string().is_empty());
    }
    assert_eq!((&lost, &lost_metadata), (&seen.lost, &seen.lost_metadata), "{when}");
    any
}

/// Checks that everything without reported damage is unchanged.
fn check_unchanged(log: &Log, seen: &Seen, when: &str) {
    let expected = log.expected.0.iter().flat_map(|(stream, contents)| {
        let records = (contents.first..).zip(contents.records.iter().cloned());
        records.map(|(index, record)| (*stream, index, record))
    });
    let readable: BTreeSet<_> =
        expected.filter(|(stream, index, _)| !seen.lost.contains(&(*stream, *index))).collect();
    assert_eq!(seen.records, readable, "{when}");
    for (stream, contents) in &log.expected.0 {
        let metadata = contents.metadata.clone().into_iter();
        let metadata = metadata.filter(|(key, _)| !seen.lost_metadata.contains(&(*stream, *key)));
        let frame = (contents.first, contents.next(), metadata.collect());
        assert_eq!(seen.frame[stream], frame, "{when}: stream {stream}");
    }
    assert_eq!(seen.frame.len(), log.expected.0.len(), "{when}");
}

#[test]
fn any_flipped_bit_is_harmless_or_reported_for_the_right_stream() {
    run(async {
        let log = Log::new().await;
        let mut reported = 0;
        for (path, bytes) in &log.files {
            let records = log.records(path);
            for at in 0..bytes.len() {
                let hit = records.iter().find(|(from, to, _)| (*from..*to).contains(&at));
                if hit.is_some_and(|(.., item)| is_last(item)) {
                    break;
                }
                let when = format!("{path}: bit {} of byte {at} in {hit:?}", at % 8);
                let (reader, recovered) =
                    log.open_with(path, |bytes| bytes[at] ^= 1 << (at % 8)).await;
                let seen = read_all(&reader).await;
                assert!(!check_reported(&seen, &recovered, &when), "{when}");
                check_unchanged(&log, &seen, &when);
                let named: Vec<_> = recovered.damaged.iter().map(Damage::stream).collect();
                match hit {
                    Some((
                        ..,
                        Item::Data { stream, .. }
                        | Item::Copied { stream, .. }
                        | Item::Metadata { stream, .. },
                    )) => {
                        assert!(named.is_empty() || named == [Some(*stream)], "{when}: {named:?}");
                        reported += named.len();
                    }
                    _ => assert!(named.is_empty(), "{when}: {named:?}"),
                }
            }
        }
        assert!(reported > 500, "{reported} flips caused damage");
    });
}

fn is_last(item: &Item) -> bool {
    matches!(item, Item::Data { stream: StreamId(LAST), .. })
}

/// Damages several records in a row, including tables and the ends of batches.
#[test]
fn any_range_of_damaged_records_is_reported_and_gives_no_wrong_record() {
    run(async {
        let log = Log::new().await;
        let mut by_stream = 0;
        let mut any_stream = 0;
        for path in log.files.keys() {
            let records = log.records(path);
            let last = records.iter().position(|(.., item)| is_last(item));
            let count = last.unwrap_or(records.len());
            for first in 0..count {
                for behind in first + 1..=count {
                    let from = records[first].0;
                    let to = records[behind - 1].1;
                    let what: Vec<_> = records[first..behind].iter().map(|r| r.2.kind()).collect();
                    let when = format!("{path}: {from}..{to}, {what:?}");
                    let (reader, recovered) =
                        log.open_with(path, |bytes| bytes[from..to].fill(0xee)).await;
                    let seen = read_all(&reader).await;
                    if check_reported(&seen, &recovered, &when) {
                        any_stream += 1;
                        let strange: Vec<_> = seen.records.difference(&log.written).collect();
                        assert!(strange.is_empty(), "{when}: {strange:?}");
                    } else {
                        check_unchanged(&log, &seen, &when);
                        by_stream += usize::from(!recovered.damaged.is_empty());
                    }
                }
            }
        }
        println!("{by_stream} times by stream, {any_stream} times any stream");
        assert!(by_stream > 100 && any_stream > 10, "{by_stream} and {any_stream}");
    });
}

/// The end of the torn batch is lost, but the end of the next batch lists the records that are
/// left.
#[test]
fn damage_in_the_rest_of_a_torn_batch_is_reported_by_stream() {
    run(async {
        let disk = MemoryDisk::new();
        let mut streams = open(&disk).await.unwrap().0;
        streams.write(&[append(1, 0, &["a"])]).await.unwrap();
        let torn = streams.reader().usage().bytes as usize;
        streams.write(&[append(2, 7, &["b", "c"])]).await.unwrap();
        drop(streams);
        let path = "log/00000000000000000000.log";
        let whole = disk.read(path).await.unwrap().unwrap();
        disk.replace(path, whole.slice(..whole.len() - 1)).await.unwrap();
        let mut streams = open(&disk).await.unwrap().0;
        assert_eq!(streams.reader().bounds(StreamId(2)), Some(Index(7)..Index(9)));
        streams.write(&[append(1, 1, &["d"])]).await.unwrap();
        streams.write(&[append(1, 2, &["e"])]).await.unwrap();
        drop(streams);
        let mut bytes = disk.read(path).await.unwrap().unwrap().to_vec();
        bytes[torn + 30] ^= 1;
        disk.replace(path, bytes.into()).await.unwrap();
        let reported = Damage::Records { stream: StreamId(2), from: Index(7), to: Index(8) };
        assert_eq!(open(&disk).await.unwrap().1.damaged, [reported]);
    });
}

/// The records after the damage show that the stream was truncated there, so the truncated records
/// are not returned again.
#[test]
fn a_lost_truncation_brings_no_records_back() {
    run(async {
        let disk = MemoryDisk::new();
        let mut streams = open(&disk).await.unwrap().0;
        streams.write(&[append(1, 0, &["a", "b", "c", "d"]), append(2, 0, &["x"])]).await.unwrap();
        let from = streams.reader().usage().bytes as usize;
        streams.write(&[truncate(1, 2), append(1, 2, &["other c", "other d"])]).await.unwrap();
        let to = streams.reader().usage().bytes as usize;
        streams.write(&[append(1, 4, &["e"])]).await.unwrap();
        streams.write(&[append(2, 1, &["y"])]).await.unwrap();
        drop(streams);
        let path = "log/00000000000000000000.log";
        let mut bytes = disk.read(path).await.unwrap().unwrap().to_vec();
        bytes[from..to].fill(0);
        disk.replace(path, bytes.into()).await.unwrap();
        for _ in 0..3 {
            let (mut streams, recovered) = open(&disk).await.unwrap();
            let seen = read_all(&streams.reader()).await;
            assert!(check_reported(&seen, &recovered, "a lost truncation"));
            assert!(!seen.records.contains(&(1, 2, Bytes::from_static(b"c"))), "{seen:?}");
            assert!(!seen.records.contains(&(1, 3, Bytes::from_static(b"d"))), "{seen:?}");
            assert!(seen.records.contains(&(1, 4, Bytes::from_static(b"e"))), "{seen:?}");
            assert_eq!(seen.frame[&2].1, 2, "the other stream goes on");
            // The damage is reported at every start.
            streams.write(&[append(3, 0, &[])]).await.unwrap();
        }
        let (mut streams, _) = open(&disk).await.unwrap();
        streams.write(&[truncate(1, 1)]).await.unwrap();
        drop(streams);
        let (_, recovered) = open(&disk).await.unwrap();
        assert!(matches!(recovered.damaged[..], [Damage::AnyStream { .. }]));
    });
}

#[test]
fn lost_metadata_stays_lost_until_it_is_written_again() {
    run(async {
        let disk = MemoryDisk::new();
        let mut streams = open(&disk).await.unwrap().0;
        streams.write(&[put(1, 0, "old vote")]).await.unwrap();
        let from = streams.reader().usage().bytes as usize;
        streams.write(&[put(1, 0, "new vote")]).await.unwrap();
        streams.write(&[append(2, 0, &["x"])]).await.unwrap();
        drop(streams);
        let path = "log/00000000000000000000.log";
        let mut bytes = disk.read(path).await.unwrap().unwrap().to_vec();
        bytes[from + 30] ^= 1;
        disk.replace(path, bytes.into()).await.unwrap();
        let reported = [Damage::Metadata { stream: StreamId(1), key: MetadataKey(0) }];
        for n in 1..100 {
            // Repeat until the damaged segment is removed.
            let (mut streams, recovered) = open(&disk).await.unwrap();
            assert_eq!(recovered.damaged, reported);
            let error = streams.reader().metadata(StreamId(1), MetadataKey(0)).unwrap_err();
            assert!(error.to_string().contains("metadata 0 is lost to damage"), "{error}");
            streams.write(&[append(2, n, &[LONG]), purge(2, n)]).await.unwrap();
        }
        assert!(disk.read(path).await.unwrap().is_none(), "the damaged segment is still there");
        let (mut streams, _) = open(&disk).await.unwrap();
        streams.write(&[put(1, 0, "newest")]).await.unwrap();
        drop(streams);
        assert_eq!(open(&disk).await.unwrap().1.damaged, []);
    });
}

/// A record is damaged while the log is open, and is found when it is to be copied.
#[test]
fn damage_found_while_copying_is_reported() {
    run(async {
        let disk = MemoryDisk::new();
        let mut streams = open(&disk).await.unwrap().0;
        streams.write(&[append(1, 0, &["a", "lagging", "b"])]).await.unwrap();
        let path = "log/00000000000000000000.log";
        // An open file of the in-memory disk returns the current bytes.
        let bytes = disk.read(path).await.unwrap().unwrap();
        let at = bytes.windows(7).position(|bytes| bytes == b"lagging").unwrap();
        drop(streams);
        let mut hurt = bytes.to_vec();
        hurt[at] ^= 1;
        let (mut streams, _) = open(&disk).await.unwrap();
        let file = disk.open(path).await.unwrap();
        file.truncate(0).await.unwrap();
        file.append(hurt.into()).await.unwrap();
        file.sync().await.unwrap();
        for n in 0..60 {
            streams.write(&[append(2, n, &[LONG]), purge(2, n)]).await.unwrap();
        }
        assert_eq!(streams.reader().usage().lost_records, 1);
        let seen = read_all(&streams.reader()).await;
        assert_eq!(seen.lost, [(1, 1)].into());
        assert!(disk.read(path).await.unwrap().is_none(), "what is left was copied");
        drop(streams);
        let (streams, recovered) = open(&disk).await.unwrap();
        let reported = Damage::Records { stream: StreamId(1), from: Index(1), to: Index(2) };
        assert_eq!(recovered.damaged, [reported]);
        assert_eq!(read_all(&streams.reader()).await.lost, [(1, 1)].into());
    });
}
