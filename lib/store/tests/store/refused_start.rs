//! A store does not open if none of its shards does, or with another number of shards than it was
//! created with.

#![cfg(feature = "rocksdb")]

use std::fs;
use std::path::Path;

use tributary_disk::Files;
use tributary_disk::memory::MemoryDisk;
use tributary_disk::real::RealDisk;
use tributary_raft::ReplicatedStore;
use tributary_store::Options;

fn damage(folder: &Path) {
    for shard in 0..Options::default().shards {
        fs::write(folder.join(format!("shards/{shard:05}/CURRENT")), "damaged").expect("writes");
    }
}

#[tokio::test]
async fn nothing_is_still_being_opened_when_all_were_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let disk = RealDisk::open(folder.path().to_owned(), Default::default()).expect("opens");
    drop(ReplicatedStore::open_alone(&disk, Options::default()).await.expect("opens"));
    let current = folder.path().join("shards/00000/CURRENT");
    for _ in 0..3 {
        let sound = fs::read(&current).expect("reads");
        damage(folder.path());
        let refused = ReplicatedStore::open_alone(&disk, Options::default())
            .await
            .map(drop)
            .expect_err("damaged");
        assert!(refused.to_string().contains("CURRENT"), "{refused}");
        fs::write(&current, &sound).expect("writes");
        let (store, handle) =
            ReplicatedStore::open_alone(&disk, Options::default()).await.expect("one is sound");
        assert_eq!(handle.failed_shards().len(), usize::from(handle.shards()) - 1);
        drop(store);
    }
}

#[tokio::test]
async fn a_store_cannot_be_opened_with_another_number_of_shards() {
    let disk = MemoryDisk::new();
    let open = async |shards| {
        ReplicatedStore::open_alone(&disk, Options { shards, ..Options::default() }).await.map(drop)
    };
    open(4).await.expect("creates the store");
    open(4).await.expect("opens it again");
    let refused = open(5).await.expect_err("the number differs");
    assert!(refused.to_string().contains("open it with 4"), "{refused}");
    disk.replace("shards/COUNT", "5 ?\n".into()).await.expect("writes");
    let refused = open(5).await.expect_err("the folders differ");
    assert!(refused.to_string().contains("it is damaged"), "{refused}");
    open(4).await.expect("the folders give the number");
}
