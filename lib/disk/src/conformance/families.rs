//! Tests of the ordered families of a disk.

use std::sync::Arc;

use crate::on_every_disk;
use crate::rig::Rig;
use crate::{Batch, ColumnFamilies, Disk, ErrorKind, KeyValue, Snapshot};

on_every_disk!(
    a_batch_over_several_families_is_seen_whole,
    a_later_operation_wins,
    a_deleted_range_ends_before_its_end,
    a_snapshot_does_not_change,
    a_scan_gives_each_range_in_order,
    pages_continue_after_the_last_key,
    a_row_covers_the_numbers_up_to_its_own,
    flushed_batches_survive,
    unflushed_batches_survive_as_a_prefix,
    families_can_be_open_only_once,
    a_family_can_be_added,
    an_unknown_family_is_an_error,
    a_failed_flush_stays_failed_until_the_families_are_opened_again,
    an_export_has_the_current_rows_and_never_changes,
    a_copy_without_all_of_its_files_is_refused,
);

const NAMES: [&str; 2] = ["left", "right"];

async fn open(rig: &dyn Rig) -> Arc<dyn ColumnFamilies> {
    rig.disk().families("shards/1", &NAMES).await.unwrap()
}

fn puts(rows: &[(usize, &str, &str)]) -> Batch {
    let mut batch = Batch::default();
    for (family, key, value) in rows {
        batch.put(*family, *key, *value);
    }
    batch
}

async fn get(families: &dyn ColumnFamilies, family: usize, key: &str) -> Option<String> {
    value(&*families.snapshot(), family, key).await
}

async fn value(snapshot: &dyn Snapshot, family: usize, key: &str) -> Option<String> {
    let range = (key.into(), [key.as_bytes(), &[0]].concat());
    let (_, value) = snapshot.page(family, range, 1).await.unwrap().pop()?;
    Some(String::from_utf8(value.to_vec()).unwrap())
}

fn text(rows: &[KeyValue]) -> Vec<&str> {
    rows.iter().map(|(key, _)| str::from_utf8(key).unwrap()).collect()
}

async fn keys(snapshot: &dyn Snapshot, from: &str, to: &str) -> Vec<String> {
    let ranges = vec![(from.into(), to.into())];
    let rows = snapshot.scan(0, ranges).await.unwrap();
    text(&rows[0]).into_iter().map(str::to_owned).collect()
}

async fn a_batch_over_several_families_is_seen_whole(rig: &mut dyn Rig) {
    let families = open(rig).await;
    families.write(puts(&[(0, "k", "0"), (1, "k", "1")])).await.unwrap();
    assert_eq!(get(&*families, 0, "k").await.unwrap(), "0");
    assert_eq!(get(&*families, 1, "k").await.unwrap(), "1");
    assert_eq!(get(&*families, 0, "absent").await, None);
    families.write(Batch::default()).await.unwrap();
}

async fn a_later_operation_wins(rig: &mut dyn Rig) {
    let families = open(rig).await;
    let mut batch = puts(&[(0, "a", "1"), (0, "a", "2"), (0, "b", "1"), (0, "c", "1")]);
    batch.delete(0, "b");
    batch.delete_range(0, "c", "d");
    batch.put(0, "c", "after");
    batch.delete_range(1, "a", "z");
    families.write(batch).await.unwrap();
    assert_eq!(get(&*families, 0, "a").await.unwrap(), "2");
    assert_eq!(get(&*families, 0, "b").await, None);
    assert_eq!(get(&*families, 0, "c").await.unwrap(), "after");
    families.write(puts(&[(0, "a", "3")])).await.unwrap();
    assert_eq!(get(&*families, 0, "a").await.unwrap(), "3");
}

async fn a_deleted_range_ends_before_its_end(rig: &mut dyn Rig) {
    let families = open(rig).await;
    let rows = ["a", "b", "ba", "c", "d"].map(|key| (0, key, "x"));
    families.write(puts(&rows)).await.unwrap();
    let mut batch = Batch::default();
    batch.delete_range(0, "b", "c");
    batch.delete_range(0, "d", "d");
    batch.delete_range(0, "z", "a");
    families.write(batch).await.unwrap();
    assert_eq!(keys(&*families.snapshot(), "", "z").await, ["a", "c", "d"]);
}

async fn a_snapshot_does_not_change(rig: &mut dyn Rig) {
    let families = open(rig).await;
    families.write(puts(&[(0, "a", "1"), (0, "b", "1")])).await.unwrap();
    let before = families.snapshot();
    let mut batch = puts(&[(0, "a", "2"), (0, "c", "2")]);
    batch.delete(0, "b");
    families.write(batch).await.unwrap();
    families.flush().await.unwrap();
    assert_eq!(keys(&*before, "", "z").await, ["a", "b"]);
    assert_eq!(value(&*before, 0, "a").await.unwrap(), "1");
    assert_eq!(keys(&*families.snapshot(), "", "z").await, ["a", "c"]);
    drop(families);
    assert_eq!(keys(&*before, "", "z").await, ["a", "b"], "it holds what it was taken from");
}

async fn a_scan_gives_each_range_in_order(rig: &mut dyn Rig) {
    let families = open(rig).await;
    let rows = ["d", "a", "c", "b", "e"].map(|key| (0, key, "x"));
    families.write(puts(&rows)).await.unwrap();
    families.flush().await.unwrap();
    families.write(puts(&[(0, "bb", "x"), (1, "zz", "x")])).await.unwrap();
    let range = |from: &str, to: &str| (from.into(), to.into());
    let ranges = vec![
        range("c", "e"),
        range("a", "c"),
        range("x", "z"),
        range("c", "c"),
        range("d", "b"),
        range("", "b"),
    ];
    let found = families.snapshot().scan(0, ranges).await.unwrap();
    let found: Vec<_> = found.iter().map(|rows| text(rows)).collect();
    assert_eq!(found, [vec!["c", "d"], vec!["a", "b", "bb"], vec![], vec![], vec![], vec!["a"]]);
    assert!(families.snapshot().scan(0, Vec::new()).await.unwrap().is_empty());
}

async fn pages_continue_after_the_last_key(rig: &mut dyn Rig) {
    let families = open(rig).await;
    let names: Vec<String> = (0..25).map(|n| format!("k{n:02}")).collect();
    let rows: Vec<_> = names.iter().map(|key| (0, key.as_str(), "x")).collect();
    families.write(puts(&rows)).await.unwrap();
    let snapshot = families.snapshot();
    let mut from = b"k".to_vec();
    let mut found = Vec::new();
    loop {
        let page = snapshot.page(0, (from.clone(), b"k20".to_vec()), 7).await.unwrap();
        assert!(page.len() <= 7);
        found.extend(text(&page).into_iter().map(str::to_owned));
        match page.last() {
            Some((key, _)) => from = [&key[..], &[0]].concat(),
            None => break,
        }
    }
    assert_eq!(found, names[..20]);
    assert!(snapshot.page(0, (b"k".to_vec(), b"l".to_vec()), 0).await.unwrap().is_empty());
    assert!(snapshot.page(0, (b"z".to_vec(), b"a".to_vec()), 5).await.unwrap().is_empty());
}

async fn a_row_covers_the_numbers_up_to_its_own(rig: &mut dyn Rig) {
    let families = open(rig).await;
    let key = |prefix: u8, number: u128| [&[prefix][..], &number.to_be_bytes()].concat();
    let mut batch = Batch::default();
    for number in [10, 20, 30, 40, 50] {
        batch.put(0, key(1, number), format!("{number}"));
    }
    batch.put(0, key(3, u128::MAX), "all");
    families.write(batch).await.unwrap();
    let snapshot = families.snapshot();
    let cases: [(&[u128], &str); 5] = [
        (&[0], "10"),
        (&[3, 10, 11, 20, 21], "10 20 30"),
        (&[1, 10, 41, 51], "10 50"),
        (&[20, 50], "20 50"),
        (&[51, u128::MAX], ""),
    ];
    for (numbers, expected) in cases {
        let prefixes = vec![vec![3], vec![1], vec![2]];
        let found = snapshot.covering(0, prefixes, numbers.into()).await.unwrap();
        let values = found.iter().map(|rows| {
            rows.iter()
                .map(|(_, value)| str::from_utf8(value).unwrap())
                .collect::<Vec<_>>()
                .join(" ")
        });
        assert_eq!(values.collect::<Vec<_>>(), ["all", expected, ""], "{numbers:?}");
    }
}

async fn flushed_batches_survive(rig: &mut dyn Rig) {
    for round in 0..10 {
        let families = open(rig).await;
        let key = format!("k{round}");
        families.write(puts(&[(0, &key, "0"), (1, &key, "1")])).await.unwrap();
        families.flush().await.unwrap();
        drop(families);
        rig.restart();
        let families = open(rig).await;
        assert_eq!(get(&*families, 0, &key).await.unwrap(), "0");
        assert_eq!(get(&*families, 1, &key).await.unwrap(), "1");
    }
}

async fn unflushed_batches_survive_as_a_prefix(rig: &mut dyn Rig) {
    for round in 0..20 {
        let families = open(rig).await;
        let key = |n: usize| format!("{round:02}-{n:02}");
        for n in 0..10 {
            families
                .write(puts(&[(n % 2, &key(n), "x"), (1 - n % 2, &key(n), "x")]))
                .await
                .unwrap();
            if n == 3 {
                families.flush().await.unwrap();
            }
        }
        drop(families);
        rig.restart();
        let families = open(rig).await;
        let mut kept = [0; 2];
        for (family, kept) in kept.iter_mut().enumerate() {
            while *kept < 10 && get(&*families, family, &key(*kept)).await.is_some() {
                *kept += 1;
            }
            for n in *kept..10 {
                let hole = get(&*families, family, &key(n)).await;
                assert_eq!(hole, None, "a hole in the prefix");
            }
        }
        assert!(kept[0] >= 4, "a flushed batch is gone");
        assert_eq!(kept[0], kept[1], "a batch is torn");
    }
}

async fn families_can_be_open_only_once(rig: &mut dyn Rig) {
    let families = open(rig).await;
    let disk = rig.disk();
    let error = disk.families("shards/1", &NAMES).await.map(drop).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Locked, "{error}");
    disk.families("shards/2", &NAMES).await.unwrap();
    let snapshot = families.snapshot();
    drop(families);
    assert!(disk.families("shards/1", &NAMES).await.is_err(), "a snapshot still reads them");
    drop(snapshot);
    disk.families("shards/1", &NAMES).await.unwrap();
}

async fn a_family_can_be_added(rig: &mut dyn Rig) {
    let families = open(rig).await;
    families.write(puts(&[(1, "k", "old")])).await.unwrap();
    families.flush().await.unwrap();
    drop(families);
    rig.restart();
    let disk = rig.disk();
    let families = disk.families("shards/1", &["first", "right", "left"]).await.unwrap();
    assert_eq!(get(&*families, 1, "k").await.unwrap(), "old");
    assert_eq!(get(&*families, 0, "k").await, None);
    drop(families);
    assert!(disk.families("shards/1", &["first"]).await.is_err(), "a family was forgotten");
}

async fn an_unknown_family_is_an_error(rig: &mut dyn Rig) {
    let families = open(rig).await;
    let error = families.write(puts(&[(0, "k", "x"), (2, "k", "x")])).await.unwrap_err();
    assert!(error.to_string().contains("family 2 of 2"), "{error}");
    assert_eq!(get(&*families, 0, "k").await, None);
    assert!(families.snapshot().page(2, ("k".into(), "l".into()), 1).await.is_err());
}

async fn a_failed_flush_stays_failed_until_the_families_are_opened_again(rig: &mut dyn Rig) {
    for round in 0..3 {
        let [flushed, failed] = ["flushed", "failed"].map(|key| format!("{round}-{key}"));
        let families = open(rig).await;
        families.write(puts(&[(0, &flushed, "x"), (1, &flushed, "x")])).await.unwrap();
        families.flush().await.unwrap();
        families.write(puts(&[(0, &failed, "x"), (1, &failed, "x")])).await.unwrap();
        rig.fail_flushes("shards/1", true);
        let error = families.flush().await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Io, "{error}");
        rig.fail_flushes("shards/1", false);
        families.flush().await.expect_err("the disk is well, and the flush stays failed");
        families.write(puts(&[(0, "later", "x")])).await.expect_err("nothing can be flushed");
        assert_eq!(get(&*families, 0, &flushed).await.unwrap(), "x", "readers go on");
        drop(families);
        let families = open(rig).await;
        assert_eq!(get(&*families, 0, &flushed).await.unwrap(), "x");
        let kept = [get(&*families, 0, &failed).await, get(&*families, 1, &failed).await];
        assert_eq!(kept[0], kept[1], "a batch is torn");
        assert_eq!(get(&*families, 0, "later").await, None);
        families.write(puts(&[(0, &failed, "again")])).await.unwrap();
        families.flush().await.unwrap();
    }
}

async fn copy(disk: &dyn Disk, from: &str, to: &str) {
    disk.create_dir(to).await.unwrap();
    for name in disk.list(from).await.unwrap() {
        let bytes = disk.read(&format!("{from}/{name}")).await.unwrap().unwrap();
        disk.open(&format!("{to}/{name}")).await.unwrap().append_sync(bytes).await.unwrap();
    }
}

async fn files(disk: &dyn Disk, dir: &str) -> Vec<(String, Vec<u8>)> {
    let mut files = Vec::new();
    for name in disk.list(dir).await.unwrap() {
        let bytes = disk.read(&format!("{dir}/{name}")).await.unwrap().unwrap();
        files.push((name, bytes.to_vec()));
    }
    files
}

async fn an_export_has_the_current_rows_and_never_changes(rig: &mut dyn Rig) {
    let families = open(rig).await;
    let disk = rig.disk();
    families.write(puts(&[(0, "a", "1"), (1, "b", "1")])).await.unwrap();
    families.flush().await.unwrap();
    families.write(puts(&[(0, "a", "2"), (0, "c", "not flushed")])).await.unwrap();
    disk.create_dir("exports").await.unwrap();
    families.export("exports/one").await.unwrap();
    disk.sync_dir("exports").await.unwrap();
    disk.sync_dir("").await.unwrap();
    let exported = files(&*disk, "exports/one").await;
    assert!(!exported.is_empty());
    families.export("exports/one").await.expect_err("it is there already");
    for round in 0..20 {
        let mut batch = puts(&[(0, "a", "3"), (1, "d", &format!("{round}"))]);
        batch.delete_range(0, "b", "z");
        families.write(batch).await.unwrap();
        families.flush().await.unwrap();
    }
    assert_eq!(files(&*disk, "exports/one").await, exported);
    drop((families, disk));
    rig.restart();
    let disk = rig.disk();
    assert_eq!(files(&*disk, "exports/one").await, exported);
    copy(&*disk, "exports/one", "copied").await;
    const TURNED: [&str; 2] = ["right", "left"];
    for names in [&NAMES, &TURNED] {
        let copied = disk.families("copied", names).await.unwrap();
        let left = names.iter().position(|name| *name == "left").unwrap();
        assert_eq!(get(&*copied, left, "a").await.unwrap(), "2");
        assert_eq!(get(&*copied, left, "c").await.unwrap(), "not flushed");
        assert_eq!(get(&*copied, 1 - left, "b").await.unwrap(), "1");
        assert_eq!(get(&*copied, 1 - left, "d").await, None);
        copied.write(puts(&[(1 - left, "e", "later")])).await.unwrap();
        copied.flush().await.unwrap();
    }
    assert_eq!(files(&*disk, "exports/one").await, exported);
}

async fn a_copy_without_all_of_its_files_is_refused(rig: &mut dyn Rig) {
    let families = open(rig).await;
    let disk = rig.disk();
    families.write(puts(&[(0, "a", "1"), (1, "b", "1")])).await.unwrap();
    families.export("one").await.unwrap();
    for (round, (missing, _)) in files(&*disk, "one").await.iter().enumerate() {
        // RocksDB opens a copy without its options, and without a write-ahead log that is empty.
        if missing.starts_with("OPTIONS") || missing.ends_with(".log") || missing == "CURRENT" {
            continue;
        }
        let dir = format!("copied{round}");
        copy(&*disk, "one", &dir).await;
        disk.remove(&format!("{dir}/{missing}")).await.unwrap();
        let refused = disk.families(&dir, &NAMES).await.map(drop).unwrap_err();
        assert_eq!(refused.kind, ErrorKind::Corrupt, "{missing}: {refused}");
    }
}
