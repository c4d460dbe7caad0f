//! While the core does not respond, the outbox fills up, and then the journal. Then the edge
//! rejects requests until the core is back.

use std::time::Duration;

use tokio::time::sleep;
use tributary_edge::Options;
use tributary_receivers::IngestError;

use crate::kit::world::{FLUSHED, World};

const LIMIT_BYTES: u64 = 64 << 10;
const OUTBOX_BYTES: u64 = 384 << 10;

#[tokio::test(start_paused = true)]
async fn a_full_journal_refuses_until_the_core_answers_with_no_restart() {
    let options = Options {
        journal_limit_bytes: LIMIT_BYTES,
        outbox_limit_bytes: OUTBOX_BYTES,
        segment_bytes: 8 << 10,
        ..Options::default()
    };
    let world = World::start(options).await;
    sleep(FLUSHED).await;
    world.core.set_silent(true);
    let mut acked = 0;
    let refusal = loop {
        match world.send(&format!("span {acked}")).await {
            Ok(_) => acked += 1,
            Err(refusal) => break refusal,
        }
        assert!(acked < 10_000, "it is never full: {:?}", world.metrics().journal_bytes);
        // A window alone does not fill the journal.
        sleep(Duration::from_millis(200)).await;
    };
    assert!(matches!(refusal, IngestError::Journal(_)) && refusal.is_retryable(), "{refusal}");
    assert!(world.metrics().journal_bytes.get() > LIMIT_BYTES);
    for _ in 0..20 {
        sleep(Duration::from_secs(5)).await;
        let refused = world.send("one more").await;
        assert!(matches!(refused, Err(IngestError::Journal(_))), "the journal is not trimmed");
    }
    // Flush records and checkpoints are small, and without new spans there are no more flushes.
    let bytes = world.metrics().journal_bytes.get();
    assert!(bytes < LIMIT_BYTES + (16 << 10), "{bytes} bytes");

    world.core.set_silent(false);
    let is_trimmed = |world: &World| world.metrics().journal_bytes.get() < LIMIT_BYTES / 2;
    world.within(FLUSHED, is_trimmed).await.expect("the journal is trimmed");
    world.send("one more").await.expect("there is capacity again");
    sleep(2 * FLUSHED).await;
    assert_eq!(world.counted().await, acked + 1, "what was acked, and that once");
    world.end().await;
}
