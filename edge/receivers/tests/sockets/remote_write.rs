//! Remote write on the HTTP port.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_access::Access;
use tributary_edge::Options as EdgeOptions;
use tributary_model::Labels;
use tributary_prometheus::{Version, encode_write_request};
use tributary_receivers::serving::{Limits, Options};
use tributary_time::Timestamp;

use crate::rig::{Hook, NOW_S, Reply, Rig, call, memory_limits, send};

const WRITTEN: &str = "x-prometheus-remote-write-samples-written";

/// A body with `count` series that have this name.
fn body(name: &str, count: usize, version: Version) -> Vec<u8> {
    let series = (0..count).map(|number| {
        let labels = Labels::from_pairs([("__name__", name), ("n", &number.to_string())]);
        (labels, vec![(Timestamp::from_secs(NOW_S as i64), 1.0.into())])
    });
    encode_write_request(&series.collect::<Vec<_>>(), version)
}

async fn write(rig: &Rig, body: &[u8], version: Version) -> Reply {
    send(rig.http, "POST /api/v1/write", &version.headers(), body).await
}

fn rejections(access: &Access) -> BTreeMap<String, u64> {
    access.current_use().remove("default").unwrap_or_default().rejected
}

#[tokio::test]
async fn both_paths_take_both_versions_over_http_1_and_2() {
    let rig = Rig::start(Options::default()).await;
    for path in ["/api/v1/write", "/api/v1/push"] {
        for (version, written) in [(Version::One, None), (Version::Two, Some("3"))] {
            let body = body("up", 3, version);
            let reply = send(rig.http, &format!("POST {path}"), &version.headers(), &body).await;
            assert_eq!((reply.status, reply.header(WRITTEN)), (204, written));
            assert_eq!(call(rig.http, path, &version.headers(), body).await.http, 204);
        }
        assert_eq!(send(rig.http, &format!("GET {path}"), &[], b"").await.status, 405);
    }
    assert_eq!(rig.metrics().bodies.used.get(), 0);
    rig.stop().await;
}

#[tokio::test]
async fn each_rejection_is_reported_to_the_tenant() {
    let access = Arc::<Access>::default();
    let (memory_limits, used) = memory_limits();
    let edge = EdgeOptions { access: access.clone(), memory_limits, ..EdgeOptions::default() };
    let rig = Rig::start_with_edge(Options::default(), edge, Hook::default()).await;
    let good = body("up", 1, Version::One);
    let json = [("content-type", "application/json")];
    assert_eq!(send(rig.http, "POST /api/v1/push", &json, &good).await.status, 415);
    assert_eq!(write(&rig, b"no snappy", Version::One).await.status, 400);
    // This is the header of a snappy block of 256 MiB.
    assert_eq!(write(&rig, b"\x80\x80\x80\x80\x01", Version::One).await.status, 413);
    let nameless = write(&rig, &body("", 2, Version::Two), Version::Two).await;
    assert_eq!((nameless.status, nameless.header(WRITTEN)), (400, Some("0")));
    used.store(usize::MAX, std::sync::atomic::Ordering::Relaxed);
    let busy = write(&rig, &good, Version::One).await;
    assert_eq!((busy.status, busy.header("retry-after")), (503, Some("2")));

    let expected = [
        ("invalid_series", 2),
        ("request_invalid", 2),
        ("request_too_large", 1),
        ("request_unavailable", 1),
    ];
    let expected = expected.map(|(reason, count)| (reason.to_owned(), count));
    assert_eq!(rejections(&access), BTreeMap::from(expected));
    rig.stop().await;
}

#[tokio::test]
async fn a_small_body_that_can_never_be_decoded_within_the_budget_gets_a_permanent_error() {
    let limits =
        Limits { request_bytes: 1 << 20, max_buffered_bytes: 2 << 20, ..Limits::default() };
    let rig = Rig::start(Options { limits, ..Options::default() }).await;
    let name = "x".repeat(2000);
    assert_eq!(write(&rig, &body(&name, 100, Version::Two), Version::Two).await.status, 204);
    let bomb = body(&name, 2000, Version::Two);
    assert!(bomb.len() < 64 << 10);
    let reply = write(&rig, &bomb, Version::Two).await;
    assert_eq!(reply.status, 413);
    assert!(String::from_utf8_lossy(&reply.body).contains("lower max_samples_per_send"));
    assert_eq!(rig.metrics().bodies.used.get(), 0);
    rig.stop().await;
}
