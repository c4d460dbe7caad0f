//! An edge whose disk is full starts, sends what it has, and then accepts requests again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::task::yield_now;
use tokio::time::sleep;
use tributary_disk::memory::MemoryDisk;
use tributary_edge::{Options, TraceResponse};
use tributary_receivers::IngestError;
use tributary_runtime::Clock;

use crate::kit::requests::request;
use crate::kit::world::{FLUSHED, World};

const RESERVE_BYTES: u64 = 1 << 20;
const DISK_BYTES: u64 = 2 << 20;
const SPANS_PER_REQUEST: u64 = 20;

#[tokio::test(start_paused = true)]
async fn an_edge_whose_outbox_has_filled_the_disk_recovers_when_the_core_returns() {
    let (world, disk, acked) = filled_by_the_outbox(&mut StdRng::seed_from_u64(0)).await;
    world.core.set_silent(false);
    check_recovery(world, &disk, acked).await;
}

#[tokio::test(start_paused = true)]
async fn an_edge_that_is_killed_while_it_frees_its_disk_counts_each_span_once() {
    for seed in 0..4 {
        let mut rng = StdRng::seed_from_u64(seed);
        let (mut world, mut disk, acked) = filled_by_the_outbox(&mut rng).await;
        for boot in 2..12 {
            if rng.gen_bool(0.5) {
                disk.crash(rng.r#gen());
            } else {
                disk.kill(rng.r#gen());
            }
            disk = disk.reopen();
            world = world.restart(Arc::new(disk.clone()), options(), boot).await;
            world.core.set_silent(boot < 4);
            // The edge frees space once a second, and each operation of the disk yields.
            sleep(Duration::from_secs(rng.gen_range(0..2))).await;
            for _ in 0..rng.gen_range(0..300) {
                yield_now().await;
            }
        }
        check_recovery(world, &disk, acked).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_flush_that_is_larger_than_the_reserve_passes_a_disk_that_others_have_filled() {
    check_large_flush(0).await;
}

#[tokio::test(start_paused = true)]
async fn a_flush_passes_a_disk_that_has_space_for_requests_but_not_for_the_flush() {
    check_large_flush(RESERVE_BYTES / 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_failing_journal_is_reported_until_it_takes_a_request() {
    let disk = MemoryDisk::new();
    let world = World::start_on(Arc::new(disk.clone()), Options::default(), Duration::ZERO).await;
    disk.set_capacity(Some(0));
    world.send("first").await.expect_err("the disk is full");
    assert!(world.metrics().journal_error.get().is_some_and(|error| error.contains("no space")));
    disk.set_capacity(None);
    world.send("first").await.expect("there is space");
    assert_eq!(world.metrics().journal_error.get(), None);
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_built_in_edge_rejects_requests_while_its_core_declares_the_disk_full() {
    let options = options();
    let is_disk_full = options.is_disk_full.clone();
    let world = World::start_on(Arc::new(MemoryDisk::new()), options, Duration::ZERO).await;
    is_disk_full.store(true, Ordering::Relaxed);
    sleep(FLUSHED).await;
    assert!(world.send("first").await.expect_err("the disk counts as full").is_retryable());
    is_disk_full.store(false, Ordering::Relaxed);
    sleep(FLUSHED).await;
    world.send("first").await.expect("there is space");
    world.end().await;
}

fn options() -> Options {
    Options { reserve_bytes: RESERVE_BYTES, segment_bytes: 32 << 10, ..Options::default() }
}

/// Sends spans while the core is down, until the edge has rejected all for a minute. Returns the
/// number of acknowledged spans too.
async fn filled_by_the_outbox(rng: &mut StdRng) -> (World, MemoryDisk, u64) {
    let disk = MemoryDisk::new();
    disk.set_capacity(Some(DISK_BYTES));
    let world = World::start_on(Arc::new(disk.clone()), options(), Duration::ZERO).await;
    world.core.set_silent(true);
    let mut acked = 0;
    let mut rejected = 0;
    while rejected < 30 {
        match send_noise(&world, rng).await {
            Ok(response) => {
                acked += response.accepted;
                rejected = 0;
            }
            Err(error) => {
                assert!(error.is_retryable(), "{error}");
                rejected += 1;
            }
        }
        sleep(Duration::from_secs(2)).await;
    }
    assert_eq!(world.metrics().disk_full.get(), 1);
    (world, disk, acked)
}

/// Sends spans whose names hardly compress.
async fn send_noise(world: &World, rng: &mut StdRng) -> Result<TraceResponse, IngestError> {
    let mut random_name = || (0..800).map(|_| rng.gen_range('0'..='z')).collect::<String>();
    let names: Vec<_> = (0..SPANS_PER_REQUEST).map(|_| random_name()).collect();
    world.edge.ingest(request(world.clock.now_ns(), names, &[])).await
}

/// Leaves `free_bytes` on the disk before a flush that is larger than the reserve.
async fn check_large_flush(free_bytes: u64) {
    let mut rng = StdRng::seed_from_u64(0);
    let disk = MemoryDisk::new();
    let world = World::start_on(Arc::new(disk.clone()), options(), Duration::ZERO).await;
    let requests = 150;
    for _ in 0..requests {
        send_noise(&world, &mut rng).await.expect("there is space");
    }
    disk.set_capacity(Some(disk.used_bytes() + free_bytes));
    check_recovery(world, &disk, requests * SPANS_PER_REQUEST).await;
}

async fn check_recovery(world: World, disk: &MemoryDisk, acked: u64) {
    sleep(3 * FLUSHED).await;
    assert_eq!(world.metrics().disk_full.get(), 0);
    world.send("one more").await.expect("there is space again");
    sleep(2 * FLUSHED).await;
    assert_eq!(world.counted().await, acked + 1);
    assert_eq!(world.metrics().batches_lost.get(), 0);
    assert!(disk.used_bytes() >= RESERVE_BYTES, "the reserve is complete again");
    world.end().await;
}
