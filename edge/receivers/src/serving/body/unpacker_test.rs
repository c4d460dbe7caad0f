use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt;
use tokio::time::timeout;

use super::*;
use crate::memory_limits::MemoryLimits;
use crate::metrics::ReceiverMetrics;
use crate::serving::compress::{deflate, gzip, raw_deflate, zstd, zstd_with_window};

const LIMIT: usize = 1 << 20;

fn budget(bytes: usize) -> (BodyBudget, Arc<ReceiverMetrics>) {
    let metrics = Arc::<ReceiverMetrics>::default();
    (BodyBudget::new(bytes, bytes, metrics.clone(), MemoryLimits::default()), metrics)
}

async fn unpacked(
    coding: Coding,
    parts: &[&[u8]],
    budget: &BodyBudget,
) -> Result<DecodedBody, RejectReason> {
    let mut unpacker = Unpacker::new(coding, LIMIT, None, budget)?;
    for part in parts {
        unpacker.take(Bytes::copy_from_slice(part)).await?;
    }
    unpacker.finish()
}

/// The body in every variant of every compression format.
fn forms(body: &[u8]) -> Vec<(Coding, Vec<u8>)> {
    let (first, second) = body.split_at(body.len() / 3);
    // A skippable zstd frame: magic number, length, four bytes.
    let skipped = [0x5a, 0x2a, 0x4d, 0x18, 4, 0, 0, 0, 1, 2, 3, 4];
    vec![
        (Coding::Gzip, gzip(body)),
        (Coding::Gzip, [gzip(first), gzip(&[]), gzip(second)].concat()),
        (Coding::Deflate, deflate(body)),
        (Coding::Deflate, raw_deflate(body)),
        (Coding::Zstd, zstd(body)),
        (Coding::Zstd, zstd_with_window(body, 18)),
        (Coding::Zstd, [zstd(first), skipped.to_vec(), zstd_with_window(second, 17)].concat()),
        (Coding::Zstd, [skipped.to_vec(), zstd(&[]), zstd(body)].concat()),
    ]
}

fn mixed(bytes: usize) -> Vec<u8> {
    (0..bytes as u32 / 4).flat_map(|n| (n.wrapping_mul(0x9e37) >> 5).to_le_bytes()).collect()
}

#[tokio::test]
async fn the_size_of_the_parts_does_not_change_the_decoded_body() {
    let (budget, metrics) = budget(8 * LIMIT);
    let body = mixed(60_000);
    for (coding, packed) in forms(&body) {
        for size in [1, 7, 1000, packed.len()] {
            let parts: Vec<&[u8]> = packed.chunks(size).collect();
            let decoded = unpacked(coding, &parts, &budget).await.unwrap();
            assert!(decoded.bytes == body, "{coding:?} in parts of {size}");
            assert_eq!(metrics.bodies.used.get(), decoded.permit.bytes() as u64);
        }
    }
    let parts: Vec<&[u8]> = body.chunks(999).collect();
    assert!(unpacked(Coding::Identity, &parts, &budget).await.unwrap().bytes == body);
    assert_eq!(budget.free_bytes(), 8 * LIMIT, "every permit was released");
    assert_eq!(metrics.bodies.used.get(), 0);
}

#[tokio::test]
async fn small_and_empty_bodies_are_decoded_in_every_coding() {
    let (budget, _) = budget(8 * LIMIT);
    for body in [&b""[..], b"x", b"hello"] {
        for (coding, packed) in forms(body) {
            let decoded = unpacked(coding, &[&packed], &budget).await.unwrap();
            assert_eq!(decoded.bytes, body, "{coding:?}");
        }
    }
}

#[tokio::test]
async fn truncated_extended_and_corrupt_bodies_are_bad_data() {
    let (budget, _) = budget(8 * LIMIT);
    for (coding, packed) in forms(&mixed(4000)) {
        for end in [0, 1, 2, 5, packed.len() / 2, packed.len() - 1] {
            let cut = unpacked(coding, &[&packed[..end]], &budget).await;
            assert!(
                matches!(cut, Err(RejectReason::BadData(_))),
                "{coding:?} cut at {end}: {cut:?}"
            );
        }
        let longer = [packed.as_slice(), b"behind"].concat();
        let longer = unpacked(coding, &[&longer], &budget).await;
        assert!(matches!(longer, Err(RejectReason::BadData(_))), "{coding:?}: {longer:?}");
        if packed == raw_deflate(&mixed(4000)) {
            // A raw deflate stream has no checksum.
            continue;
        }
        let mut wrong = packed;
        wrong[0] ^= 0x80;
        let wrong = unpacked(coding, &[&wrong], &budget).await;
        assert!(matches!(wrong, Err(RejectReason::BadData(_))), "{coding:?}: {wrong:?}");
    }
    assert_eq!(budget.free_bytes(), 8 * LIMIT);
}

#[tokio::test]
async fn a_decompression_bomb_is_decoded_only_up_to_the_limit() {
    // A decoder's state is counted in addition: at most the largest zstd window.
    let budget_bytes = LIMIT + (9 << 20);
    let (budget, _) = budget(budget_bytes);
    for (coding, bomb) in forms(&vec![0; 16 * LIMIT]) {
        let refused = unpacked(coding, &[&bomb], &budget).await.unwrap_err();
        assert_eq!(refused, RejectReason::TooLarge { limit_bytes: LIMIT }, "{coding:?}");
        assert_eq!(budget.free_bytes(), budget_bytes);
    }
    for (coding, just) in forms(&vec![0; LIMIT]) {
        let decoded = unpacked(coding, &[&just], &budget).await.unwrap();
        assert_eq!(decoded.bytes.len(), LIMIT, "{coding:?}");
        assert_eq!(decoded.permit.bytes(), LIMIT, "{coding:?}: the decoder's memory was released");
    }
    for (coding, above) in forms(&vec![0; LIMIT + 1]) {
        let refused = unpacked(coding, &[&above], &budget).await.unwrap_err();
        assert_eq!(refused, RejectReason::TooLarge { limit_bytes: LIMIT }, "{coding:?}");
    }
}

#[tokio::test]
async fn only_large_bodies_wait_for_a_processing_permit() {
    let (budget, _) = budget(8 * LIMIT);
    let mut permits = Vec::new();
    while let Some(permit) = budget.processing_permit().now_or_never() {
        permits.push(permit);
    }
    let small = gzip(&mixed(60_000));
    let large = gzip(&mixed(LIMIT));
    let parts = [&large[..]];
    let mut waiting = pin!(unpacked(Coding::Gzip, &parts, &budget));
    assert!(timeout(Duration::from_millis(50), waiting.as_mut()).await.is_err());
    assert_eq!(unpacked(Coding::Gzip, &[&small], &budget).await.unwrap().bytes.len(), 60_000);
    permits.pop();
    assert_eq!(waiting.await.unwrap().bytes.len(), LIMIT);
    assert!(budget.processing_permit().now_or_never().is_some(), "the permit was released");
}

#[tokio::test]
async fn a_zstd_window_above_the_limit_is_bad_data() {
    let (budget, _) = budget(16 << 20);
    let body = mixed(LIMIT);
    let largest = unpacked(Coding::Zstd, &[&zstd_with_window(&body, 23)], &budget).await;
    assert!(largest.unwrap().bytes == body);
    let refused =
        unpacked(Coding::Zstd, &[&zstd_with_window(&body, 24)], &budget).await.unwrap_err();
    let RejectReason::BadData(message) = refused else { panic!("{refused:?}") };
    assert!(message.contains("16777216 bytes is larger than 8388608"), "{message}");
}

#[tokio::test]
async fn a_zstd_frame_shorter_than_declared_is_bad_data() {
    let (budget, _) = budget(8 * LIMIT);
    // A single-segment frame that declares 8 bytes and has only an empty last block.
    let empty = [0x28, 0xb5, 0x2f, 0xfd, 0x20, 8, 1, 0, 0];
    for size in [1, 6, empty.len()] {
        let parts: Vec<&[u8]> = empty.chunks(size).collect();
        let refused = unpacked(Coding::Zstd, &parts, &budget).await.unwrap_err();
        let RejectReason::BadData(message) = refused else { panic!("{refused:?}") };
        // The bundled zstd 1.6 notices it first. The system's may be 1.5, which leaves it to us.
        let causes = ["Data corruption detected", "not as long as the frame header says"];
        assert!(causes.iter().any(|cause| message.contains(cause)), "{message}");
    }
}

#[tokio::test]
async fn a_decoders_window_is_reserved_before_it_is_allocated() {
    let (budget, _) = budget(4 << 20);
    let body = mixed(1000);
    // The frame does not declare its length, so the decoder may need the whole window.
    let refused = unpacked(Coding::Zstd, &[&zstd_with_window(&body, 23)], &budget).await;
    assert_eq!(refused.unwrap_err(), RejectReason::Busy);
    let decoded = unpacked(Coding::Zstd, &[&zstd(&body)], &budget).await.unwrap();
    assert_eq!(decoded.bytes, body);
}

#[tokio::test]
async fn a_false_declared_length_reserves_little_memory() {
    let (budget, _) = budget(LIMIT);
    let mut unpacker = Unpacker::new(Coding::Identity, LIMIT, Some(LIMIT), &budget).unwrap();
    unpacker.take(Bytes::from_static(&[0; 100])).await.unwrap();
    assert!(budget.free_bytes() >= LIMIT - 1600, "{}", budget.free_bytes());
    unpacker.take(vec![0; LIMIT - 100].into()).await.unwrap();
    let decoded = unpacker.finish().unwrap();
    assert_eq!((decoded.bytes.len(), budget.free_bytes()), (LIMIT, 0));
}

#[tokio::test]
async fn a_large_body_in_one_part_is_not_copied() {
    let (budget, _) = budget(LIMIT);
    let part = Bytes::from(vec![1; 64 << 10]);
    for declared_len in [None, Some(64 << 10)] {
        let mut unpacker = Unpacker::new(Coding::Identity, LIMIT, declared_len, &budget).unwrap();
        unpacker.take(part.clone()).await.unwrap();
        let decoded = unpacker.finish().unwrap();
        assert_eq!(decoded.bytes.as_ptr(), part.as_ptr());
        assert_eq!(decoded.permit.bytes(), 64 << 10);
    }
}

#[tokio::test]
async fn a_small_part_does_not_keep_the_connections_read_buffer() {
    let (budget, _) = budget(LIMIT);
    let mut read = BytesMut::with_capacity(LIMIT);
    for (declared_len, next) in [(None, None), (Some(5000), None), (None, Some(vec![2; 10]))] {
        read.extend_from_slice(&[1; 5000]);
        let part = read.split_to(5000).freeze();
        let mut unpacker = Unpacker::new(Coding::Identity, LIMIT, declared_len, &budget).unwrap();
        unpacker.take(part).await.unwrap();
        assert!(read.try_reclaim(LIMIT), "the read buffer is still in use: {declared_len:?}");
        if let Some(next) = next {
            unpacker.take(next.into()).await.unwrap();
        }
        let decoded = unpacker.finish().unwrap();
        assert_eq!(decoded.bytes[..5000], [1; 5000]);
    }
}

#[tokio::test]
async fn a_body_that_does_not_fit_into_the_budget_is_rejected_as_busy() {
    let (budget, _) = budget(LIMIT);
    let first = unpacked(Coding::Identity, &[&vec![0; LIMIT / 2 + 1]], &budget).await.unwrap();
    let second = unpacked(Coding::Identity, &[&vec![0; LIMIT / 2]], &budget).await;
    assert_eq!(second.unwrap_err(), RejectReason::Busy);
    drop(first);
    unpacked(Coding::Identity, &[&vec![0; LIMIT / 2]], &budget).await.unwrap();
}

#[tokio::test]
async fn a_long_decompression_yields_to_other_tasks() {
    let (budget, _) = budget(16 * LIMIT);
    for (coding, packed) in forms(&vec![0; LIMIT]) {
        let mut unpacker = Unpacker::new(coding, LIMIT, None, &budget).unwrap();
        let mut taking = std::pin::pin!(unpacker.take(packed.into()));
        let mut pauses = 0;
        std::future::poll_fn(|cx| {
            let polled = taking.as_mut().poll(cx);
            pauses += usize::from(polled.is_pending());
            polled
        })
        .await
        .unwrap();
        assert!(pauses >= LIMIT / YIELD_BYTES / 2, "{coding:?}: {pauses}");
    }
}
