//! What a shard answers to a producer's first promise outlives a crash: the promises of others must not
//! stand without a producer that was told it is known.

use tributary_journal::disk::memory::MemoryDisk;
use tributary_proto::{Ack, BootId, EdgeId, ProducerId, ProducerMessage, Seq, ShardId, Shutdown};
use tributary_store::{Options, Store};

const SHARD: ShardId = ShardId(0);

fn producer(edge: u8) -> ProducerId {
    ProducerId { edge: EdgeId([edge; 16]), boot: BootId([1; 8]) }
}

fn sealed(edge: u8, watermark_ms: i64) -> ProducerMessage {
    ProducerMessage::Watermark { producer: producer(edge), after: Seq(0), watermark_ms }
}

#[tokio::test]
async fn a_producer_that_was_answered_holds_completeness_after_a_crash() {
    for seed in 0..20 {
        let disk = MemoryDisk::new();
        let (store, handle) =
            Store::open(&disk, Options { shards: 1, ..Options::default() }).await.expect("opens");
        let (_stop, stopped) = Shutdown::channel();
        let running = tokio::spawn(store.run(stopped));
        assert_eq!(handle.propose(SHARD, sealed(1, 10_000)).await, Ok(Ack::Applied));
        disk.crash(seed);
        running.abort();

        let disk = disk.reopen();
        let (store, handle) =
            Store::open(&disk, Options { shards: 1, ..Options::default() }).await.expect("opens");
        let (_stop, stopped) = Shutdown::channel();
        tokio::spawn(store.run(stopped));
        assert_eq!(handle.propose(SHARD, sealed(2, 90_000)).await, Ok(Ack::Applied));
        let completeness = handle.views()[0].completeness();
        assert_eq!(completeness.complete_to_ms, Some(10_000), "seed {seed}");
    }
}
