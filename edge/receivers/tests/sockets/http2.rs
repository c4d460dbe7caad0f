use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::Code;
use tributary_receivers::serving::{Limits, Options, Timeouts};

use crate::rig::frames::{
    ACK, CONTINUATION, DATA, END_HEADERS, ENHANCE_YOUR_CALM, FrameClient, GOAWAY, HEADERS,
    NO_ERROR, PING, RST_STREAM, SETTINGS, WINDOW_UPDATE, encoded, request_block,
};
use crate::rig::{Hook, Http2Client, LOGS, Rig, TRACES, frame, send, soon, spans, until};

/// The HTTP/2 error code for a call that was not processed, so that the client can safely send it
/// again.
const REFUSED_STREAM: u32 = 7;
const MAX_CONCURRENT_STREAMS: u16 = 3;
const INITIAL_WINDOW_SIZE: u16 = 4;
const MAX_FRAME_SIZE: u16 = 5;
const MAX_HEADER_LIST_SIZE: u16 = 6;

const SOON: Duration = Duration::from_secs(5);
const MS: Duration = Duration::from_millis(1);

fn with(timeouts: Timeouts) -> Options {
    Options { timeouts, ..Options::default() }
}

fn one_span() -> Vec<u8> {
    frame(0, &spans(&[0]).encode_to_vec())
}

#[tokio::test]
async fn windows_shrink_as_more_connections_open() {
    let rig = Rig::start(Options::default()).await;
    let mut first = FrameClient::connect(rig.grpc).await;
    let settings = first.read_until(SETTINGS).await;
    assert_eq!(settings.setting(INITIAL_WINDOW_SIZE), Some(4 << 20));
    assert_eq!(settings.setting(MAX_FRAME_SIZE), Some(1 << 20));
    assert_eq!(settings.setting(MAX_CONCURRENT_STREAMS), Some(128));
    assert_eq!(settings.setting(MAX_HEADER_LIST_SIZE), Some(16 << 10));
    first.write(SETTINGS, ACK, 0, &[]).await;
    let window = first.read_until(WINDOW_UPDATE).await;
    assert_eq!(window.stream, 0);
    assert_eq!(window.payload, ((16 << 20) - 65_535_u32).to_be_bytes());
    assert_eq!(rig.metrics().connections.get(), 1);
    assert_eq!(rig.metrics().flow_control.used.get(), 16 << 20);

    let mut others = Vec::new();
    for _ in 0..15 {
        let mut other = FrameClient::connect(rig.grpc).await;
        other.read_until(SETTINGS).await;
        others.push(other);
    }
    // The first client gets its new window with its next call.
    first.write(HEADERS, END_HEADERS, 1, &request_block(TRACES)).await;
    first.write(DATA, 1, 1, &one_span()).await;
    let settings = soon(first.read_until(SETTINGS)).await;
    let settings =
        if settings.flags == ACK { soon(first.read_until(SETTINGS)).await } else { settings };
    assert_eq!(settings.setting(INITIAL_WINDOW_SIZE), Some(512 << 10));
    drop((first, others));
    until(|| rig.metrics().connections.get() == 0).await;
    assert_eq!(rig.metrics().flow_control.used.get(), 0);
    rig.stop().await;
}

#[tokio::test]
async fn the_bytes_of_rejected_calls_shrink_a_grant_too() {
    let rig = Rig::start(Options::default()).await;
    let mut first = Http2Client::connect(rig.grpc).await;
    soon(first.export(TRACES, &one_span())).await;
    let mut others = Vec::new();
    for _ in 0..5 {
        let mut other = FrameClient::connect(rig.grpc).await;
        other.read_until(SETTINGS).await;
        others.push(other);
    }
    let granted = rig.metrics().flow_control.used.get();
    // The first connection holds 16 MiB. With six connections, its fair share is a sixth of half
    // the budget.
    let share = (64 << 20) / 12;
    let bad = frame(9, &[0; 200 << 10]);
    for _ in 0..100 {
        let called = soon(first.export(TRACES, &bad)).await;
        assert_eq!(called.code, Some(Code::InvalidArgument as i32));
    }
    assert_eq!(rig.metrics().flow_control.used.get(), granted - (16 << 20) + share);
    first.hang_up();
    drop(others);
    rig.stop().await;
}

#[tokio::test]
async fn an_idle_connection_with_a_large_window_is_closed_for_new_ones() {
    let rig = Rig::start(Options::default()).await;
    let first = Http2Client::connect(rig.grpc).await;
    let mut others = Vec::new();
    while rig.metrics().flow_control.used.get() < 57 << 20 {
        others.push(Http2Client::connect(rig.grpc).await);
        tokio::task::yield_now().await;
    }
    soon(first.ended()).await.unwrap();
    for other in &mut others {
        let called = other.try_call(LOGS, &[]).await;
        drop(called);
    }
    rig.stop().await;
}

#[tokio::test]
async fn connections_beyond_the_maximum_wait_until_one_ends() {
    let limits = Limits { connections: 2, ..Limits::default() };
    let rig = Rig::start(Options { limits, ..Options::default() }).await;
    let mut first = Http2Client::connect(rig.grpc).await;
    let mut on_the_other_port = Http2Client::connect(rig.http).await;
    // A connection whose tenant has just received a response is not evicted.
    soon(first.export(TRACES, &one_span())).await;
    let mut call =
        on_the_other_port.call("/v1/traces", &[("content-type", "application/json")]).await;
    call.send(&serde_json::to_vec(&spans(&[0])).unwrap(), true);
    assert_eq!(soon(call.answer()).await.http, 200);
    let mut third = FrameClient::connect(rig.grpc).await;
    assert!(timeout(100 * MS, third.read()).await.is_err(), "it was accepted above the maximum");
    first.hang_up();
    soon(third.read_until(SETTINGS)).await;
    on_the_other_port.hang_up();
    drop(third);
    rig.stop().await;
}

#[tokio::test]
async fn idle_connections_are_evicted_for_new_ones_and_busy_ones_are_not() {
    let limits = Limits { connections: 3, ..Limits::default() };
    let rig = Rig::start(Options { limits, ..Options::default() }).await;
    let silent = Http2Client::connect(rig.grpc).await;
    let mut slow = Http2Client::connect(rig.grpc).await;
    let _dripping = slow.call(TRACES, &[]).await;
    until(|| rig.metrics().connections.get() == 2).await;
    // It comes last, so that it is never the only one that is old enough to be evicted.
    let mut busy = Http2Client::connect(rig.grpc).await;
    until(|| rig.metrics().connections.get() == 3).await;
    let mut newcomers =
        [FrameClient::connect(rig.grpc).await, FrameClient::connect(rig.http).await];
    for newcomer in &mut newcomers {
        let mut greeting = pin!(soon(newcomer.read_until(SETTINGS)));
        // New connections are not evicted at once. Meanwhile the busy one sends requests, and so it
        // stays open.
        while timeout(50 * MS, greeting.as_mut()).await.is_err() {
            assert_eq!(soon(busy.export(TRACES, &one_span())).await.code, Some(0));
        }
    }
    // The connection may end with or without an error.
    let _ = soon(silent.ended()).await;
    let _ = soon(slow.ended()).await;
    assert_eq!(rig.metrics().connections_evicted.get(), 2);
    assert_eq!(soon(busy.export(TRACES, &one_span())).await.code, Some(0));
    drop(newcomers);
    busy.hang_up();
    rig.stop().await;
}

#[tokio::test]
async fn a_stranger_is_evicted_before_a_tenant_that_has_been_idle_for_longer() {
    let limits = Limits { connections: 2, ..Limits::default() };
    let rig = Rig::start(Options { limits, ..Options::default() }).await;
    let mut known = Http2Client::connect(rig.grpc).await;
    assert_eq!(soon(known.export(TRACES, &one_span())).await.code, Some(0));
    let mut stranger = FrameClient::connect(rig.grpc).await;
    soon(stranger.read_until(SETTINGS)).await;
    // After this time, neither connection is protected.
    tokio::time::sleep(1100 * MS).await;
    let mut newcomer = FrameClient::connect(rig.grpc).await;
    soon(newcomer.read_until(SETTINGS)).await;
    assert_eq!(soon(known.export(TRACES, &one_span())).await.code, Some(0));
    drop((stranger, newcomer));
    known.hang_up();
    rig.stop().await;
}

#[tokio::test]
async fn an_evicted_client_receives_a_goaway() {
    let limits = Limits { connections: 1, ..Limits::default() };
    let rig = Rig::start(Options { limits, ..Options::default() }).await;
    let mut first = FrameClient::connect(rig.grpc).await;
    first.read_until(SETTINGS).await;
    first.write(SETTINGS, ACK, 0, &[]).await;
    // A call whose body does not arrive does not protect its connection from eviction.
    first.write(HEADERS, END_HEADERS, 1, &request_block(TRACES)).await;
    let mut newcomer = FrameClient::connect(rig.grpc).await;
    assert_eq!(soon(first.read_until(GOAWAY)).await.reason(), NO_ERROR);
    soon(newcomer.read_until(SETTINGS)).await;
    drop((first, newcomer));
    rig.stop().await;
}

#[tokio::test]
async fn a_connection_is_not_evicted_while_an_export_is_in_progress() {
    let gate = Arc::new(Semaphore::new(0));
    let limits = Limits { connections: 2, ..Limits::default() };
    let options = Options { limits, ..Options::default() };
    let rig = Rig::start_with_hook(options, Hook::Waits(gate.clone())).await;
    let mut client = Http2Client::connect(rig.grpc).await;
    let mut call = client.call(TRACES, &[]).await;
    call.send(&one_span(), true);
    let message = spans(&[0]).encode_to_vec();
    let both_bytes = 2 * message.len() as u64;
    let protobuf = [("content-type", "application/x-protobuf")];
    let http = rig.http;
    let on_http = tokio::spawn(async move {
        let reply = send(http, "POST /v1/traces", &protobuf, &message).await;
        reply.status
    });
    until(|| rig.metrics().bodies.used.get() >= both_bytes).await;
    let mut newcomer = FrameClient::connect(rig.grpc).await;
    assert!(timeout(300 * MS, newcomer.read()).await.is_err(), "a busy connection was evicted");
    gate.add_permits(2);
    assert_eq!(soon(call.answer()).await.code, Some(0));
    assert_eq!(soon(on_http).await.unwrap(), 200);
    soon(newcomer.read_until(SETTINGS)).await;
    drop((client, newcomer));
    rig.stop().await;
}

#[tokio::test]
async fn connections_wait_when_the_flow_control_budget_is_used_up() {
    let large = frame(0, &spans(&[0; 20_000]).encode_to_vec());
    assert!(large.len() > 256 << 10);
    let limits = Limits { flow_control_bytes: 128 << 10, ..Limits::default() };
    let rig = Rig::start(Options { limits, ..Options::default() }).await;
    let mut first = Http2Client::connect(rig.grpc).await;
    let mut second = Http2Client::connect(rig.grpc).await;
    // The smallest window is enough for a request of any size.
    assert_eq!(soon(first.export(TRACES, &large)).await.code, Some(0));
    // A response protects a connection from eviction, but only for a second.
    for client in [&mut first, &mut second] {
        assert_eq!(soon(client.export(TRACES, &one_span())).await.code, Some(0));
    }
    assert_eq!(rig.metrics().flow_control.used.get(), 128 << 10);
    let mut third = FrameClient::connect(rig.grpc).await;
    assert!(timeout(100 * MS, third.read()).await.is_err(), "it was accepted above the budget");
    second.hang_up();
    soon(third.read_until(SETTINGS)).await;
    drop(third);
    first.hang_up();
    rig.stop().await;
}

#[tokio::test]
async fn many_concurrent_calls_of_one_connection_all_succeed() {
    let rig = Rig::start(Options::default()).await;
    let mut client = Http2Client::connect(rig.grpc).await;
    let mut calls = Vec::new();
    for _ in 0..100 {
        calls.push(client.call(TRACES, &[]).await);
    }
    for (n, call) in calls.iter_mut().enumerate() {
        let message = spans(&vec![0; n + 1]).encode_to_vec();
        let (first, second) = message.split_at(message.len() / 2);
        call.send(&[&frame(0, &message)[..5], first].concat(), false);
        call.send(second, true);
    }
    for call in calls {
        assert_eq!(soon(call.answer()).await.code, Some(0));
    }
    assert_eq!(rig.edge_metrics().spans_accepted.get(), 5050);
    until(|| rig.metrics().bodies.used.get() == 0).await;
    client.hang_up();
    rig.stop().await;
}

#[tokio::test]
async fn a_call_beyond_the_stream_limit_is_refused_until_another_one_ends() {
    let rig = Rig::start(Options::default()).await;
    let mut client = FrameClient::connect(rig.grpc).await;
    client.write(SETTINGS, ACK, 0, &[]).await;
    let head = request_block(TRACES);
    for call in 0..129 {
        client.write(HEADERS, END_HEADERS, 2 * call + 1, &head).await;
    }
    let reset = soon(client.read_until(RST_STREAM)).await;
    assert_eq!((reset.stream, reset.payload), (2 * 128 + 1, REFUSED_STREAM.to_be_bytes().to_vec()));
    client.write(DATA, 1, 1, &one_span()).await;
    assert_eq!(soon(client.read_until(DATA)).await.stream, 1);
    client.write(HEADERS, END_HEADERS, 2 * 129 + 1, &head).await;
    client.write(DATA, 1, 2 * 129 + 1, &one_span()).await;
    assert_eq!(soon(client.read_until(DATA)).await.stream, 2 * 129 + 1);
    drop(client);
    rig.stop().await;
}

#[tokio::test]
async fn an_export_in_progress_is_counted_even_if_the_client_resets_or_disconnects() {
    let gate = Arc::new(Semaphore::new(0));
    let rig = Rig::start_with_hook(Options::default(), Hook::Waits(gate.clone())).await;
    for (port, hangs_up) in [(rig.grpc, false), (rig.grpc, true), (rig.http, true)] {
        let before = rig.edge_metrics().spans_accepted.get();
        let mut client = Http2Client::connect(port).await;
        let (path, headers, body) = if port == rig.grpc {
            (TRACES, ("content-type", "application/grpc"), one_span())
        } else {
            let json = serde_json::to_vec(&spans(&[0])).unwrap();
            ("/v1/traces", ("content-type", "application/json"), json)
        };
        let mut call = client.call(path, &[headers]).await;
        call.send(&body, true);
        until(|| rig.metrics().bodies.used.get() > 0).await;
        call.reset();
        if hangs_up {
            client.hang_up();
        } else {
            // The server handles this call after the reset.
            let json = [("content-type", "application/json")];
            assert_eq!(soon(client.call(TRACES, &json).await.answer()).await.http, 415);
            client.hang_up();
        }
        // The server has closed the connection, and only the export is still running.
        until(|| rig.metrics().flow_control.used.get() == 0).await;
        assert_eq!(rig.edge_metrics().spans_accepted.get(), before);
        gate.add_permits(1);
        until(|| rig.edge_metrics().spans_accepted.get() == before + 1).await;
    }
    until(|| rig.metrics().connections.get() == 0).await;
    rig.stop().await;
}

#[tokio::test]
async fn a_panic_is_unavailable_and_the_connection_stays_open() {
    let rig = Rig::start_with_hook(Options::default(), Hook::Panics).await;
    let mut client = Http2Client::connect(rig.grpc).await;
    for _ in 0..2 {
        let called = soon(client.export(TRACES, &one_span())).await;
        assert_eq!(called.code, Some(Code::Unavailable as i32));
        assert!(called.details.is_some(), "{called:?}");
    }
    assert_eq!(rig.metrics().refused_panic.get(), 2);
    assert_eq!(rig.metrics().bodies.used.get(), 0);
    client.hang_up();
    rig.stop().await;
}

#[tokio::test]
async fn a_flood_of_resets_ends_the_connection() {
    let rig = Rig::start(Options::default()).await;
    let mut flood = FrameClient::connect(rig.grpc).await;
    flood.write(SETTINGS, ACK, 0, &[]).await;
    let head = request_block(TRACES);
    for call in 0..50_000 {
        let stream = 2 * call + 1;
        let sent = flood.try_write(HEADERS, END_HEADERS, stream, &head).await;
        if sent.is_err() || flood.try_write(RST_STREAM, 0, stream, &[0, 0, 0, 8]).await.is_err() {
            break;
        }
    }
    // Unread bytes may turn the close into a connection reset, and the GOAWAY frame is lost.
    let reason = soon(async {
        while let Some(frame) = flood.read().await {
            if frame.kind == GOAWAY {
                return Some(frame.reason());
            }
        }
        None
    })
    .await;
    assert!(matches!(reason, None | Some(ENHANCE_YOUR_CALM)), "{reason:?}");
    until(|| rig.metrics().connections.get() == 0).await;
    rig.stop().await;
}

#[tokio::test]
async fn many_calls_cancelled_one_by_one_end_the_connection() {
    let rig = Rig::start(Options::default()).await;
    let mut flood = FrameClient::connect(rig.grpc).await;
    flood.write(SETTINGS, ACK, 0, &[]).await;
    let head = request_block(TRACES);
    for call in 0..300 {
        let stream = 2 * call + 1;
        // The response to the ping after each frame shows that the server has read the frame.
        for (kind, flags, payload) in
            [(HEADERS, END_HEADERS, head.as_slice()), (RST_STREAM, 0, &[0, 0, 0, 8])]
        {
            let ping = encoded(PING, 0, 0, &[0; 8]);
            flood.write_at_once(&[encoded(kind, flags, stream, payload), ping]).await;
            loop {
                let frame = soon(flood.read()).await.expect("a GOAWAY comes first");
                if frame.kind == GOAWAY {
                    assert_eq!(frame.reason(), ENHANCE_YOUR_CALM);
                    assert!(call > 200, "{call}");
                    assert!(rig.metrics().refused_cancelled.get() > 200);
                    until(|| rig.metrics().connections_ended_flood.get() == 1).await;
                    return rig.stop().await;
                }
                if frame.kind == PING {
                    break;
                }
            }
        }
    }
    panic!("300 calls were cancelled, and the connection is still open");
}

#[tokio::test]
async fn a_head_that_never_ends_closes_the_connection() {
    let rig = Rig::start(Options::default()).await;
    let mut bomb = FrameClient::connect(rig.grpc).await;
    bomb.write(SETTINGS, ACK, 0, &[]).await;
    bomb.write(HEADERS, 0, 1, &request_block(TRACES)).await;
    let field = [&[0, 1, b'x', 100][..], &[b'y'; 100]].concat();
    let fields = field.repeat(100);
    for _ in 0..100 {
        if bomb.try_write(CONTINUATION, 0, 1, &fields).await.is_err() {
            break;
        }
    }
    soon(async { while bomb.read().await.is_some() {} }).await;
    until(|| rig.metrics().connections.get() == 0).await;
    rig.stop().await;
}

#[tokio::test]
async fn a_head_above_the_size_limit_is_a_431_and_the_next_call_succeeds() {
    let rig = Rig::start(Options::default()).await;
    let mut client = Http2Client::connect(rig.grpc).await;
    let long = "x".repeat(3 << 10);
    let names: Vec<String> = (0..6).map(|n| format!("x-{n}")).collect();
    let headers: Vec<(&str, &str)> =
        names.iter().map(|name| (name.as_str(), long.as_str())).collect();
    // Once the client has read the server's settings, it knows the limit and rejects the call
    // itself.
    if let Ok(call) = client.try_call(TRACES, &headers).await {
        assert_eq!(soon(call.answer()).await.http, 431);
    }
    assert_eq!(soon(client.export(TRACES, &one_span())).await.code, Some(0));
    client.hang_up();
    rig.stop().await;
}

#[tokio::test]
async fn a_content_type_that_is_too_long_is_a_415() {
    let rig = Rig::start(Options::default()).await;
    let mut client = Http2Client::connect(rig.grpc).await;
    let long = format!("application/grpc;{}", "x".repeat(1000));
    let called = soon(client.call(TRACES, &[("content-type", &long)]).await.answer()).await;
    assert_eq!(called.http, 415);
    let long = format!("application/json;{}", "x".repeat(1000));
    let reply = send(rig.http, "POST /v1/traces", &[("content-type", &long)], b"{}").await;
    assert_eq!(reply.status, 415);
    client.hang_up();
    rig.stop().await;
}

#[tokio::test]
async fn an_idle_connection_is_drained() {
    let rig = Rig::start(with(Timeouts { idle: 50 * MS, ..Timeouts::default() })).await;
    let mut client = Http2Client::connect(rig.grpc).await;
    assert_eq!(client.export(TRACES, &one_span()).await.code, Some(0));
    soon(client.ended()).await.unwrap();
    let mut frames = FrameClient::connect(rig.grpc).await;
    frames.write(SETTINGS, ACK, 0, &[]).await;
    assert_eq!(soon(frames.read_until(GOAWAY)).await.reason(), NO_ERROR);
    drop(frames);
    rig.stop().await;
}

#[tokio::test]
async fn an_old_connection_is_drained_and_its_calls_finish_first() {
    let gate = Arc::new(Semaphore::new(0));
    let options = with(Timeouts { age: 50 * MS, ..Timeouts::default() });
    let rig = Rig::start_with_hook(options, Hook::Waits(gate.clone())).await;
    let mut client = Http2Client::connect(rig.grpc).await;
    let mut call = client.call(TRACES, &[]).await;
    call.send(&one_span(), true);
    soon(async {
        while client.try_call(LOGS, &[]).await.is_ok() {
            tokio::time::sleep(5 * MS).await;
        }
    })
    .await;
    gate.add_permits(1);
    assert_eq!(soon(call.answer()).await.code, Some(0));
    soon(client.ended()).await.unwrap();
    rig.stop().await;
}

#[tokio::test]
async fn a_connection_that_is_not_drained_in_time_is_closed() {
    let timeouts = Timeouts { age: 20 * MS, leave: 50 * MS, ..Timeouts::default() };
    let rig = Rig::start(with(timeouts)).await;
    let mut client = Http2Client::connect(rig.grpc).await;
    let stalls = client.call(TRACES, &[]).await;
    let _ = soon(client.ended()).await;
    until(|| rig.metrics().connections.get() == 0).await;
    drop(stalls);
    rig.stop().await;
}

#[tokio::test]
async fn only_connections_that_do_not_respond_to_a_ping_are_closed() {
    let timeouts = Timeouts { ping: 20 * MS, pong: 200 * MS, ..Timeouts::default() };
    let rig = Rig::start(with(timeouts)).await;
    let mut answers = Http2Client::connect(rig.grpc).await;
    let mut silent = FrameClient::connect(rig.grpc).await;
    soon(silent.read_until(PING)).await;
    soon(async { while silent.read().await.is_some() {} }).await;
    assert_eq!(soon(answers.export(TRACES, &one_span())).await.code, Some(0));
    answers.hang_up();
    rig.stop().await;
}

#[tokio::test]
async fn connections_that_are_silent_or_not_http_are_closed() {
    let rig = Rig::start(with(Timeouts { header: 50 * MS, ..Timeouts::default() })).await;
    for (port, bytes) in [
        (rig.grpc, &b""[..]),
        (rig.grpc, b"PR"),
        (rig.grpc, b"PRI * HT"),
        (rig.grpc, b"\x16\x03\x01\x02\x00"),
        (rig.grpc, b"GET / HT"),
        (rig.http, b""),
        (rig.http, b"POST /v1/tr"),
    ] {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let mut stream = TcpStream::connect(port).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        let mut rest = Vec::new();
        let _ = soon(stream.read_to_end(&mut rest)).await;
    }
    until(|| rig.metrics().connections.get() == 0).await;
    let metrics = rig.metrics();
    assert_eq!(metrics.flow_control.used.get(), 0);
    assert_eq!(metrics.connections_ended_not_http.get(), 1);
    assert_eq!(metrics.connections_ended_header_timeout.get(), 6);
    rig.stop().await;
}

#[tokio::test]
async fn malformed_http_closes_the_connection_and_is_counted() {
    let rig = Rig::start(Options::default()).await;
    let reply = send(rig.http, "POST /v1/traces?\u{7f}", &[], b"").await;
    assert_eq!((reply.status, reply.body), (400, Vec::new()));
    assert_eq!(rig.metrics().connections_ended_malformed.get(), 1);
    let mut client = FrameClient::connect(rig.grpc).await;
    client.write(SETTINGS, ACK, 0, &[]).await;
    client.write(DATA, 0, 0, &[1]).await;
    soon(client.read_until(GOAWAY)).await;
    drop(client);
    until(|| rig.metrics().connections_ended_malformed.get() == 2).await;
    assert_eq!(rig.metrics().connections_ended_flood.get(), 0);
    rig.stop().await;
}

#[tokio::test]
async fn shutdown_finishes_exports_in_progress_and_closes_idle_connections() {
    let gate = Arc::new(Semaphore::new(0));
    let options = with(Timeouts { grace: SOON, ..Timeouts::default() });
    let rig = Rig::start_with_hook(options, Hook::Waits(gate.clone())).await;
    let mut client = Http2Client::connect(rig.grpc).await;
    let idle = Http2Client::connect(rig.grpc).await;
    let mut call = client.call(TRACES, &[]).await;
    call.send(&one_span(), true);
    until(|| rig.metrics().bodies.used.get() > 0).await;
    let at = rig.grpc;
    let stopping = tokio::spawn(rig.stop());
    soon(idle.ended()).await.unwrap();
    assert!(TcpStream::connect(at).await.is_err());
    gate.add_permits(1);
    assert_eq!(soon(call.answer()).await.code, Some(0));
    soon(client.ended()).await.unwrap();
    soon(stopping).await.unwrap();
}

#[tokio::test]
async fn calls_without_bodies_are_limited_and_leave_ten_to_each_connection() {
    let limits = Limits { shared_calls: 5, ..Limits::default() };
    let rig = Rig::start(Options { limits, ..Options::default() }).await;
    let connect = async |path, expected_calls| {
        let mut client = Http2Client::connect(rig.grpc).await;
        let mut calls = Vec::new();
        for _ in 0..expected_calls {
            calls.push(client.call(path, &[]).await);
        }
        let refused = soon(client.call(path, &[]).await.answer()).await;
        assert_eq!(refused.code, Some(Code::Unavailable as i32));
        (client, calls)
    };
    let (watcher, _watches) = connect("/grpc.health.v1.Health/Watch", 10).await;
    for _ in 0..2 {
        for (mut client, calls) in [connect(TRACES, 15).await, connect(TRACES, 10).await] {
            let mut check = client.call("/grpc.health.v1.Health/Check", &[]).await;
            check.send(&[0; 5], true);
            assert_eq!(soon(check.answer()).await.code, Some(0));
            for mut call in calls {
                call.send(&one_span(), true);
                assert_eq!(soon(call.answer()).await.code, Some(0));
            }
            client.hang_up();
        }
    }
    assert_eq!(rig.metrics().refused_overload.get(), 5);
    watcher.hang_up();
    rig.stop().await;
}

#[tokio::test]
async fn a_request_with_too_many_header_fields_closes_its_connection() {
    let rig = Rig::start(Options::default()).await;
    let mut client = Http2Client::connect(rig.grpc).await;
    let names: Vec<_> = (0..129).map(|number| format!("x-{number}")).collect();
    let fields: Vec<_> = names.iter().map(|name| (name.as_str(), "")).collect();
    let mut call = client.call(TRACES, &fields[..120]).await;
    call.send(&one_span(), true);
    assert_eq!(soon(call.answer()).await.code, Some(0));
    let _flood = client.call(TRACES, &fields).await;
    until(|| rig.metrics().connections.get() == 0).await;
    assert_eq!(rig.metrics().connections_ended_flood.get(), 1);
    rig.stop().await;
}
