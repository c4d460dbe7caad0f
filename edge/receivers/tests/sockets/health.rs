use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use tonic::Code;
use tributary_receivers::serving::health::{
    HealthCheckRequest, HealthCheckResponse, MAX_REQUEST_BYTES, SERVICES, ServingStatus,
};
use tributary_receivers::serving::{Options, Timeouts};

use crate::rig::{Http2Client, Rig, call, frame, gzip, soon, until};

const CHECK: &str = "/grpc.health.v1.Health/Check";
const WATCH: &str = "/grpc.health.v1.Health/Watch";

fn asks(service: &str) -> Vec<u8> {
    frame(0, &HealthCheckRequest { service: service.into() }.encode_to_vec())
}

fn status_in(framed: &[u8]) -> i32 {
    HealthCheckResponse::decode(&framed[5..]).unwrap().status
}

async fn next(stream: &mut h2::RecvStream) -> Option<Bytes> {
    soon(stream.data()).await.map(Result::unwrap)
}

#[tokio::test]
async fn health_check_reports_known_services_as_serving_and_others_as_not_found() {
    let rig = Rig::start(Options::default()).await;
    let mut client = Http2Client::connect(rig.grpc).await;
    for service in SERVICES {
        let called = client.export(CHECK, &asks(service)).await;
        assert_eq!(called.code, Some(0), "{service}");
        assert_eq!(status_in(&called.body), ServingStatus::Serving as i32);
    }
    let called = client.export(CHECK, &asks("shop.Cart")).await;
    assert_eq!(called.code, Some(Code::NotFound as i32));
    let called = client.export(CHECK, &frame(0, b"\xff")).await;
    assert_eq!(called.code, Some(Code::InvalidArgument as i32));
    client.hang_up();
    rig.stop().await;
}

/// A request with an unknown field of this many bytes.
fn padded(bytes: usize) -> Vec<u8> {
    tributary_traffic::protobuf::field(2, vec![0; bytes])
}

#[tokio::test]
async fn a_health_check_above_the_size_limit_is_rejected_plain_or_compressed() {
    let rig = Rig::start(Options::default()).await;
    for path in [CHECK, WATCH] {
        let large = padded(MAX_REQUEST_BYTES);
        for framed in [frame(0, &large), frame(1, &gzip(&large))] {
            let called = soon(call(rig.grpc, path, &[("grpc-encoding", "gzip")], framed)).await;
            assert_eq!(called.code, Some(Code::ResourceExhausted as i32), "{path}");
        }
    }
    assert_eq!(rig.metrics().refused_too_large.get(), 4);
    let called = call(rig.grpc, CHECK, &[], frame(0, &padded(1000))).await;
    assert_eq!(called.code, Some(0), "unknown fields are ignored");
    rig.stop().await;
}

#[tokio::test]
async fn an_invalid_watch_request_is_rejected_and_counted() {
    let rig = Rig::start(Options::default()).await;
    let called = soon(call(rig.grpc, WATCH, &[], frame(0, b"\xff"))).await;
    assert_eq!(called.code, Some(Code::InvalidArgument as i32));
    assert_eq!(rig.metrics().refused_bad_data.get(), 1);
    rig.stop().await;
}

#[tokio::test]
async fn a_watch_reports_the_shutdown_and_ends() {
    let rig = Rig::start(Options {
        timeouts: Timeouts { grace: Duration::from_secs(5), ..Timeouts::default() },
        ..Options::default()
    })
    .await;
    let mut client = Http2Client::connect(rig.grpc).await;
    let mut streams = Vec::new();
    for (service, status) in
        [("", ServingStatus::Serving), ("shop.Cart", ServingStatus::ServiceUnknown)]
    {
        let mut call = client.call(WATCH, &[]).await;
        call.send(&asks(service), true);
        let mut stream = call.stream().await;
        assert_eq!(status_in(&next(&mut stream).await.unwrap()), status as i32);
        streams.push(stream);
    }
    let stopping = tokio::spawn(rig.stop());
    let mut unknown = streams.pop().unwrap();
    let mut known = streams.pop().unwrap();
    let last = next(&mut known).await.unwrap();
    assert_eq!(status_in(&last), ServingStatus::NotServing as i32);
    assert_eq!(next(&mut known).await, None);
    assert_eq!(next(&mut unknown).await, None);
    let trailers = known.trailers().await.unwrap().unwrap();
    assert_eq!(trailers["grpc-status"], "14");
    soon(stopping).await.unwrap();
}

#[tokio::test]
async fn a_watch_ends_when_its_client_disconnects() {
    let rig = Rig::start(Options::default()).await;
    let mut client = Http2Client::connect(rig.grpc).await;
    let mut call = client.call(WATCH, &[]).await;
    call.send(&asks(""), true);
    let mut stream = call.stream().await;
    next(&mut stream).await.unwrap();
    client.hang_up();
    drop(stream);
    until(|| rig.metrics().connections.get() == 0).await;
    rig.stop().await;
}
