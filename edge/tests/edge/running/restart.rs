//! An edge keeps the id of its first start over restarts and crashes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tributary_disk::Files;
use tributary_disk::memory::MemoryDisk;
use tributary_edge::{BootIdentity, Edge, EdgeError, Options};
use tributary_proto::{EdgeId, ProducerId};
use tributary_runtime::testing::ManualClock;
use tributary_time::Timestamp;

use crate::kit::core::Core;
use crate::kit::place::NodeDisk;
use crate::kit::process::{EdgeProcess, identity};

const ID_FILE: &str = "edge/edge-id";
const NOW: Timestamp = Timestamp::from_secs(1_700_000_000);

/// Runs the edge for a minute. Afterwards the shards must wait only for this start of the edge 1.
async fn run_as_edge_1(disk: &MemoryDisk, drawn: BootIdentity, core: &Arc<Core>) {
    let expected = ProducerId { edge: EdgeId([1; 16]), boot: drawn.boot };
    let files = Arc::new(disk.clone());
    let clock = Arc::new(ManualClock::at(NOW));
    let edge = EdgeProcess::start(Options::default(), drawn, files, clock, core.clone()).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    edge.task.stop().await;
    assert!(core.waits_for(&BTreeSet::from([expected])), "not only {expected:?} is live");
}

#[tokio::test(start_paused = true)]
async fn the_edges_id_is_drawn_once() {
    let (core, _store) = Core::start(&NodeDisk::Memory(MemoryDisk::new())).await;
    let disk = MemoryDisk::new();
    run_as_edge_1(&disk, identity(1, 1), &core).await;
    let kept = disk.read(ID_FILE).await.expect("reads").expect("the id was kept");
    assert_eq!(kept, format!("{}\n", EdgeId([1; 16])));
    for boot in 2..5 {
        disk.crash(boot);
        let disk = disk.reopen();
        // The boot id is new, the edge id that was drawn with it is not used, and the last start's
        // producer is closed.
        run_as_edge_1(&disk, identity(9, boot), &core).await;
        assert_eq!(disk.read(ID_FILE).await.expect("reads"), Some(kept.clone()));
        disk.crash(0);
    }
}

#[tokio::test]
async fn an_id_that_cannot_be_read_is_not_drawn_anew() {
    let disk = MemoryDisk::new();
    disk.create_dir("edge").await.expect("made");
    disk.replace(ID_FILE, "7\n".into()).await.expect("written");
    let (core, _store) = Core::start(&NodeDisk::Memory(MemoryDisk::new())).await;
    let files = Arc::new(disk.clone());
    let clock = Arc::new(ManualClock::at(NOW));
    let opened = Edge::open(Options::default(), identity(1, 1), files, clock, core).await;
    let Err(refused @ EdgeError::Disk(_)) = opened.map(drop) else { panic!("it is refused") };
    let refused = refused.to_string();
    assert!(refused.contains("put the edge's own id back"), "{refused}");
    assert_eq!(disk.read(ID_FILE).await.expect("reads"), Some("7\n".into()));
}
