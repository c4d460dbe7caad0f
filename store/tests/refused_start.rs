//! A store of which no shard can be opened is refused, and has let go of everything: nothing of it is still being opened.

#![cfg(feature = "rocksdb")]

use std::fs;
use std::path::Path;

use tributary_journal::disk::real::RealDisk;
use tributary_store::{Options, Store};

fn damage(folder: &Path) {
    for shard in 0..Options::default().shards {
        fs::write(folder.join(format!("shards/{shard:05}/CURRENT")), "damaged").expect("writes");
    }
}

#[tokio::test]
async fn nothing_is_still_being_opened_when_all_were_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let disk = RealDisk::open(folder.path().to_owned(), Default::default()).expect("opens");
    drop(Store::open(&disk, Options::default()).await.expect("opens"));
    let current = folder.path().join("shards/00000/CURRENT");
    for _ in 0..3 {
        let sound = fs::read(&current).expect("reads");
        damage(folder.path());
        let refused = Store::open(&disk, Options::default()).await.map(drop).expect_err("damaged");
        assert!(refused.to_string().contains("CURRENT"), "{refused}");
        fs::write(&current, &sound).expect("writes");
        let (store, handle) = Store::open(&disk, Options::default()).await.expect("one is sound");
        assert_eq!(handle.failed_shards().len(), usize::from(handle.shards()) - 1);
        drop(store);
    }
}
