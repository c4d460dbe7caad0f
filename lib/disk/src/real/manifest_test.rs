use std::path::PathBuf;

use super::*;
use crate::real::{Options, RealDisk};
use crate::{Batch, Disk, ErrorKind};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// A log with records of the given lengths, and the offset of each record.
fn log(lengths: &[usize]) -> (Vec<u8>, Vec<usize>) {
    log_from_records((1..).zip(lengths).map(|(number, length)| vec![number; *length]))
}

fn log_from_records(records: impl IntoIterator<Item = Vec<u8>>) -> (Vec<u8>, Vec<usize>) {
    let mut log = Vec::new();
    let mut starts = Vec::new();
    for mut rest in records {
        let mut is_first = true;
        loop {
            log.resize(skip_block_end(log.len()), 0);
            if is_first {
                starts.push(log.len());
            }
            let free_bytes = BLOCK_BYTES - log.len() % BLOCK_BYTES - HEAD_BYTES;
            let later = rest.split_off(free_bytes.min(rest.len()));
            let kind = match (is_first, later.is_empty()) {
                (true, true) => 1,
                (true, false) => 2,
                (false, false) => 3,
                (false, true) => 4,
            };
            let checked = [&[kind], rest.as_slice()].concat();
            log.extend(masked(crc32c(&checked)).to_le_bytes());
            log.extend((rest.len() as u16).to_le_bytes());
            log.extend(checked);
            rest = later;
            is_first = false;
            if rest.is_empty() {
                break;
            }
        }
    }
    (log, starts)
}

#[test]
fn the_checksum_is_crc32c() {
    assert_eq!(crc32c(b"123456789"), 0xe306_9283);
}

#[test]
fn a_valid_log_is_left_as_it_is_wherever_it_ends() {
    let (log, starts) = log(&[100, 200, 70_000, 300]);
    for end in (starts[1]..=log.len()).step_by(997) {
        assert_eq!(torn_from(&log[..end]), None, "{end} bytes");
    }
}

#[test]
fn a_record_that_ends_in_zeros_is_cut_off() {
    for last in [100, 1000, 70_000] {
        let (whole, starts) = log(&[100, 200, last]);
        for from in (starts[2] + HEAD_BYTES..whole.len() - ZEROS).step_by(last / 40 + 1) {
            let mut torn = whole.clone();
            torn[from..].fill(0);
            assert_eq!(torn_from(&torn), Some(starts[2]), "zeros from {from}");
        }
    }
}

#[test]
fn a_record_without_one_of_its_sectors_is_cut_off_with_what_follows() {
    for later in [&[][..], &[300], &[70_000, 300]] {
        let (mut log, starts) = log(&[&[100, 5000], later].concat());
        log[2 * SECTOR_BYTES..3 * SECTOR_BYTES].fill(0);
        assert_eq!(torn_from(&log), Some(starts[1]));
    }
}

#[test]
fn a_flipped_bit_cuts_nothing_off() {
    // The last byte of the log is zero, and is the only byte in its sector.
    let last = [vec![3; 191], vec![0]].concat();
    let (whole, _) = log_from_records([vec![1; 100], vec![2; 200], last]);
    assert_eq!(whole.len() % SECTOR_BYTES, 1);
    for at in 0..whole.len() - 1 {
        let mut flipped = whole.clone();
        flipped[at] ^= 0x10;
        assert_eq!(torn_from(&flipped), None, "flipped {at}");
    }
}

#[test]
fn the_first_record_is_never_cut_off() {
    let (mut log, _) = log(&[1000]);
    log[20..].fill(0);
    assert_eq!(torn_from(&log), None);
}

/// Creates a database with one row from before the last flush and one that the last flush wrote,
/// and closes it. Also returns the length of its MANIFEST before the last flush.
async fn database(root: &Path) -> (PathBuf, usize) {
    let disk = RealDisk::open(root.to_owned(), Options::default()).unwrap();
    let families = disk.families("db", &NAMES).await.unwrap();
    let mut before = 0;
    for key in ["before", "behind"] {
        before = fs::metadata(manifest(&root.join("db"))).unwrap().len() as usize;
        let mut batch = Batch::default();
        for family in 0..NAMES.len() {
            batch.put(family, key, "x");
        }
        families.write(batch).await.unwrap();
        families.flush().await.unwrap();
    }
    (root.join("db"), before)
}

fn manifest(db: &Path) -> PathBuf {
    let current = fs::read_to_string(db.join("CURRENT")).unwrap();
    db.join(current.trim())
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

#[tokio::test]
async fn rocksdb_opens_what_a_cut_has_torn() {
    let root = tempfile::tempdir().unwrap();
    let (db, synced) = database(root.path()).await;
    let log = fs::read(manifest(&db)).unwrap();
    assert_eq!(torn_from(&log), None);
    let disk = RealDisk::open(root.path().to_owned(), Options::default()).unwrap();
    let records: Vec<_> = (synced..log.len()).filter(|at| begins_record(&log, *at)).collect();
    assert!(records.len() > 1, "there is one for each family");
    // Fewer zeros could be damage to a synced record, which must not be cut off.
    let ends = (synced + 1..=log.len() - ZEROS).rev().step_by(23).map(|from| from..log.len());
    let gaps = records.windows(2).flat_map(|next| {
        (next[0] + HEAD_BYTES..next[1] - ZEROS).step_by(17).map(|from| from..next[1])
    });
    for gap in ends.chain(gaps) {
        let from = gap.start;
        let dir = format!("torn-{}-{}", gap.start, gap.end);
        copy(&db, &root.path().join(&dir));
        let mut torn = log.clone();
        torn[gap].fill(0);
        fs::write(manifest(&root.path().join(&dir)), torn).unwrap();
        let families = disk.families(&dir, &NAMES).await.unwrap_or_else(|error| {
            panic!("zeros from {from} on, of {} behind {synced}: {error}", log.len())
        });
        let snapshot = families.snapshot();
        let mut behind = Vec::new();
        for family in 0..NAMES.len() {
            let rows = snapshot.page(family, (b"a".into(), b"z".into()), 9).await.unwrap();
            let row = |name: &[u8]| rows.iter().find(|(key, _)| key == name).cloned();
            assert!(row(b"before").is_some(), "zeros from {from}");
            behind.push(row(b"behind"));
        }
        assert!(behind.iter().all(|row| *row == behind[0]), "a flush is half there");
        let mut batch = Batch::default();
        batch.put(0, "again", "x");
        families.write(batch).await.unwrap();
        families.flush().await.unwrap();
    }
}

#[tokio::test]
async fn a_damaged_database_is_refused_and_left_as_it_is() {
    let root = tempfile::tempdir().unwrap();
    let (db, synced) = database(root.path()).await;
    let disk = RealDisk::open(root.path().to_owned(), Options::default()).unwrap();
    let path = manifest(&db);
    let sound = fs::read(&path).unwrap();
    let mut flipped = sound.clone();
    flipped[synced - 20] ^= 1;
    fs::write(&path, &flipped).unwrap();
    let error = disk.families("db", &NAMES).await.map(drop).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Corrupt, "{error}");
    assert_eq!(fs::read(&path).unwrap(), flipped);

    fs::write(&path, &sound).unwrap();
    let current = fs::read(db.join("CURRENT")).unwrap();
    for bad in [&b""[..], b"MANIFEST-000005", b"MANIFEST-999999\n", b"what\n", b"\xff\n", b"../x\n"]
    {
        fs::write(db.join("CURRENT"), bad).unwrap();
        let error = disk.families("db", &NAMES).await.map(drop).unwrap_err();
        assert_eq!(error.kind, ErrorKind::Corrupt, "{bad:?}: {error}");
    }
    fs::write(db.join("CURRENT"), current).unwrap();
    disk.families("db", &NAMES).await.unwrap();
}
