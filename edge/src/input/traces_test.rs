use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tributary_disk::memory::MemoryDisk;
use tributary_proto::{BootId, EdgeId};
use tributary_raft::ReplicatedStore;
use tributary_receivers::Commit;
use tributary_runtime::Clock;
use tributary_store::Options as StoreOptions;
use tributary_time::NanoTimestamp;

use super::*;
use crate::edge::{BootIdentity, Edge};
use crate::options::Options;

/// A clock that sends the same request a second time when it is read, while the first is in
/// progress.
#[derive(Default)]
struct ResendingClock {
    handle: OnceLock<&'static EdgeHandle>,
    second: Mutex<Option<Commit<'static, TraceResponse>>>,
}

impl Clock for ResendingClock {
    fn now_ns(&self) -> NanoTimestamp {
        if let Some(handle) = self.handle.get() {
            let mut second = self.second.lock();
            assert!(second.is_none(), "a duplicate does not read the clock");
            let request = ExportRequest::new(Signal::Traces, Tenant::default(), Bytes::new());
            let prepared = handle.prepare_traces(&request).unwrap();
            assert!(prepared.is_retry, "it waits for the first");
            *second = Some(prepared.commit);
        }
        NanoTimestamp::from_ns(1_700_000_000_000_000_000)
    }
}

fn empty() -> TraceRequest {
    TraceRequest { tenant: Tenant::default(), body: Bytes::new() }
}

#[tokio::test]
async fn two_empty_requests_at_once_both_succeed() {
    let disk = MemoryDisk::new();
    let one_shard = StoreOptions { shards: 1, ..StoreOptions::default() };
    let (_store, shards) = ReplicatedStore::open_alone(&disk, one_shard).await.unwrap();
    let identity = BootIdentity { edge: EdgeId([1; 16]), boot: BootId([2; 8]), seed: 7 };
    let clock = Arc::new(ResendingClock::default());
    let files = Arc::new(disk.clone());
    let opened =
        Edge::open(Options::default(), identity, files, clock.clone(), Arc::new(shards)).await;
    let (_edge, handle) = opened.unwrap();
    assert!(clock.handle.set(Box::leak(Box::new(handle.clone()))).is_ok());

    assert_eq!(handle.ingest(empty()).await, Ok(TraceResponse::default()));
    let second = clock.second.lock().take().unwrap();
    assert_eq!(second.await, Ok(TraceResponse::default()));
}
