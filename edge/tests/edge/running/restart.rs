//! An edge keeps the id of its first start over restarts and crashes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tributary_edge::{BootIdentity, Edge, EdgeError, Options};
use tributary_journal::disk::Files;
use tributary_journal::disk::memory::MemoryDisk;
use tributary_proto::testing::ManualClock;
use tributary_proto::{BootId, EdgeId, ProducerId, Shutdown};
use tributary_raft::ReplicatedStore;
use tributary_store::StoreHandle;

const ID_FILE: &str = "edge/edge-id";
const NOW_MS: i64 = 1_700_000_000_000;

fn identity(edge: u8, boot: u8) -> BootIdentity {
    BootIdentity { edge: EdgeId([edge; 16]), boot: BootId([boot; 8]), seed: 7 }
}

/// Runs the edge for a minute, and returns the producers that are not closed afterwards.
async fn run_edge(
    disk: &MemoryDisk,
    identity: BootIdentity,
    store: &StoreHandle,
) -> BTreeSet<ProducerId> {
    let files = Arc::new(disk.clone());
    let shards = Arc::new(store.clone());
    let opened = Edge::open(
        Options::default(),
        identity,
        files,
        Arc::new(ManualClock::at_ms(NOW_MS)),
        shards,
    )
    .await;
    let (edge, _handle) = opened.expect("an edge opens");
    let (stop, stopped) = Shutdown::channel();
    let running = tokio::spawn(edge.run(stopped));
    tokio::time::sleep(Duration::from_secs(60)).await;
    stop.send_replace(true);
    running.await.expect("the edge does not panic");
    let views = store.views();
    let live = views.iter().map(tributary_store::View::completeness);
    live.flat_map(|of| of.live.iter().map(|(producer, _)| *producer).collect::<Vec<_>>()).collect()
}

#[tokio::test(start_paused = true)]
async fn the_edges_id_is_drawn_once() {
    let store_disk = MemoryDisk::new();
    let (store, handle) =
        ReplicatedStore::open_alone(&store_disk, Default::default()).await.expect("opens");
    let (_stop, stopped) = Shutdown::channel();
    tokio::spawn(store.run(stopped));

    let disk = MemoryDisk::new();
    let named =
        |boot| BTreeSet::from([ProducerId { edge: EdgeId([1; 16]), boot: BootId([boot; 8]) }]);
    assert_eq!(run_edge(&disk, identity(1, 1), &handle).await, named(1));
    let kept = disk.read(ID_FILE).await.expect("reads").expect("the id was kept");
    assert_eq!(kept, format!("{}\n", EdgeId([1; 16])));
    for boot in 2..5 {
        disk.crash(boot.into());
        let disk = disk.reopen();
        // The boot id is new, the edge id that was drawn with it is not used, and the last start's producer is
        // closed.
        assert_eq!(run_edge(&disk, identity(9, boot), &handle).await, named(boot));
        assert_eq!(disk.read(ID_FILE).await.expect("reads"), Some(kept.clone()));
        disk.crash(0);
    }
}

#[tokio::test]
async fn an_id_that_cannot_be_read_is_not_drawn_anew() {
    let disk = MemoryDisk::new();
    disk.create_dir("edge").await.expect("made");
    disk.replace(ID_FILE, "7\n".into()).await.expect("written");
    let (_store, shards) =
        ReplicatedStore::open_alone(&disk, Default::default()).await.expect("opens");
    let (files, clock) = (Arc::new(disk.clone()), Arc::new(ManualClock::at_ms(NOW_MS)));
    let opened =
        Edge::open(Options::default(), identity(1, 1), files, clock, Arc::new(shards)).await;
    let Err(refused @ EdgeError::Disk(_)) = opened.map(drop) else { panic!("it is refused") };
    let refused = refused.to_string();
    assert!(refused.contains("put the edge's own id back"), "{refused}");
    assert_eq!(disk.read(ID_FILE).await.expect("reads"), Some("7\n".into()));
}
