//! After hours of absence, a core soon gets all that has waited, in batches that are not too large
//! for its log.

use std::time::Duration;

use tokio::time::sleep;
use tributary_edge::Options;
use tributary_proto::ProducerMessage;
use tributary_runtime::Clock;

use crate::kit::requests::request;
use crate::kit::world::{FLUSHED, World};

const HOURS: u64 = 3;
const BATCH_BYTES: usize = 8 << 10;

#[tokio::test(start_paused = true)]
async fn what_waited_for_hours_goes_in_parts() {
    let options = Options { batch_bytes: BATCH_BYTES, ..Options::default() };
    let world = World::start(options).await;
    sleep(FLUSHED).await;
    world.core.set_silent(true);
    let mut sent = 0;
    for _ in 0..HOURS * 360 {
        let names = (0..20).map(|name| format!("span {name}"));
        let request = request(world.clock.now_ns(), names, &[]);
        sent += world.edge.ingest(request).await.expect("there is capacity").accepted;
        sleep(Duration::from_secs(10)).await;
    }
    world.core.set_silent(false);
    // Some forty parts: more than windows end in that time.
    sleep(2 * FLUSHED).await;
    assert_eq!(world.counted().await, sent);
    for (_, message) in world.core.proposed() {
        if let ProducerMessage::Batch(batch) = message {
            assert!(batch.payload.len() < 2 * BATCH_BYTES, "{} bytes", batch.payload.len());
        }
    }
    world.end().await;
}
