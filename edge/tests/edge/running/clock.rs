//! A clock that was ahead has moved the watermark ahead. After a small step the shards keep that
//! watermark, and after a large one it returns to the present. All spans count in either case.

use std::time::Duration;

use tokio::time::sleep;
use tributary_edge::Options;
use tributary_runtime::Clock;

use crate::kit::world::{FLUSHED, World};

const DAY: Duration = Duration::from_secs(24 * 3600);
const SEGMENT_BYTES: u64 = 4 << 10;

fn options() -> Options {
    let group_idle = Duration::from_secs(60);
    Options { segment_bytes: SEGMENT_BYTES, group_idle, ..Options::default() }
}

/// Sends for five minutes after the clock was set back by a day.
async fn goes_on(world: &World, mut sent: u64) {
    sleep(FLUSHED).await;
    for number in 0..60 {
        world.send(&format!("late {number}")).await.expect("there is capacity");
        sent += 1;
        sleep(Duration::from_secs(5)).await;
        let lag_ms = (world.clock.now() - world.core.complete_to()).as_ms();
        assert!((0..FLUSHED.as_millis() as i64).contains(&lag_ms), "the lag is {lag_ms} ms");
    }
    sleep(FLUSHED).await;
    assert_eq!(world.counted().await, sent);
    let metrics = world.metrics();
    assert_eq!((metrics.open_deltas.get(), metrics.outbox_messages.get()), (0, 0));
    assert!(metrics.journal_bytes.get() < 3 * SEGMENT_BYTES, "{:?}", metrics.journal_bytes);
    // Each window is flushed at most twice.
    assert!(metrics.flushes.get() < 60, "{:?}", metrics.flushes);
    assert!(metrics.groups_retired.get() > 30, "{:?}", metrics.groups_retired);
}

#[tokio::test(start_paused = true)]
async fn a_start_with_a_clock_that_is_ahead_flushes_once_it_is_set_right() {
    let world = World::start_ahead(options(), DAY).await;
    world.send("early").await.expect("there is capacity");
    sleep(Duration::from_secs(30)).await;
    world.clock.set_ahead(Duration::ZERO);
    goes_on(&world, 1).await;
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_stepped_there_and_back_delays_no_flush() {
    let world = World::start(options()).await;
    world.send("before").await.expect("there is capacity");
    world.clock.set_ahead(DAY);
    sleep(FLUSHED).await;
    world.clock.set_ahead(Duration::ZERO);
    goes_on(&world, 1).await;
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn the_watermark_advances_when_the_clock_has_reached_it() {
    let world = World::start_ahead(options(), Duration::from_secs(100)).await;
    sleep(Duration::from_secs(15)).await;
    world.clock.set_ahead(Duration::ZERO);
    let watermark = world.core.complete_to();
    world.send("late").await.expect("there is capacity");
    sleep(Duration::from_secs(60)).await;
    assert_eq!((world.core.complete_to(), world.counted().await), (watermark, 1));
    world.send("late as well").await.expect("there is capacity");
    sleep(Duration::from_secs(60)).await;
    assert!(world.core.complete_to() > watermark);
    assert_eq!(world.counted().await, 2);
    world.end().await;
}
