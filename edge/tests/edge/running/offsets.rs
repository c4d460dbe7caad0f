//! The journal knows which messages of Kafka are counted.

use std::sync::Arc;
use std::time::Duration;

use tributary_disk::memory::MemoryDisk;
use tributary_edge::{Options, TraceRequest};
use tributary_model::Signal;
use tributary_receivers::{Consumer, ExportRequest, SourceOffset};
use tributary_runtime::Clock;
use tributary_time::Timestamp;

use crate::kit::requests::numbered_request;
use crate::kit::world::{FLUSHED, World};

#[tokio::test(start_paused = true)]
async fn offsets_outlive_a_crash_and_the_records_that_had_them() {
    let disk = MemoryDisk::new();
    let options = Options { segment_bytes: 256, ..Options::default() };
    let world = World::start_on(Arc::new(disk.reopen()), options.clone(), Duration::ZERO).await;
    for partition in 0..20 {
        tokio::time::sleep(FLUSHED).await;
        let TraceRequest { tenant, body } = numbered_request(world.clock.now_ns(), "a", partition);
        let offset = Some(SourceOffset { partition, offset: 7, time: Timestamp::from_ms(1000) });
        let request = ExportRequest { offset, ..ExportRequest::new(Signal::Traces, tenant, body) };
        world.edge.consume(request).await.expect("it is counted");
    }
    assert!(world.metrics().journal_bytes.get() < 4000, "the first records are trimmed");
    world.end().await;
    disk.crash(1);
    let world = World::start_on(Arc::new(disk.reopen()), options, Duration::ZERO).await;
    for partition in [0, 19] {
        let is_counted = |(offset, time_ms)| {
            let time = Timestamp::from_ms(time_ms);
            world.edge.recovered_offsets().has_counted(SourceOffset { partition, offset, time })
        };
        // The last message is from a topic that was created again.
        assert_eq!(
            [(6, 900), (7, 1000), (8, 1000), (0, 2000)].map(is_counted),
            [true, true, false, false]
        );
    }
}
