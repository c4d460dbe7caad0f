//! Slow connections. Half use HTTP/2 and trickle the body of a call, and half use HTTP/1 and
//! trickle the headers or the body.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::frames::{self, ServerFrame};
use super::responses::KindResponses;
use crate::load::Ports;

pub(super) const CONNECTIONS: u64 = 2000;
/// The time over which the connections are opened.
const ARRIVAL: Duration = Duration::from_secs(2);
/// The seconds between two writes on one connection. All connections together make about 700 a
/// second.
const DROP_EVERY: std::ops::Range<f64> = 1.0..5.0;
/// The length that a request announces for its body.
const ANNOUNCED: u32 = 1 << 20;
const STREAM: u32 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Manner {
    Call,
    Head,
    Body,
}

pub(super) fn join(ports: Ports, responses: &KindResponses, crowd: &mut JoinSet<()>) {
    for number in 0..CONNECTIONS {
        let manner = match number % 4 {
            0 | 1 => Manner::Call,
            2 => Manner::Head,
            _ => Manner::Body,
        };
        let responses = responses.clone();
        let mut rng = StdRng::seed_from_u64(number);
        crowd.spawn(async move {
            sleep(ARRIVAL.mul_f64(rng.r#gen())).await;
            loop {
                responses.note(format!("{manner:?}s begun"));
                let ended = match manner {
                    Manner::Call => drip_call(ports.grpc, &responses, &mut rng).await,
                    Manner::Head | Manner::Body => {
                        drip_http1(manner, ports.http, &responses, &mut rng).await
                    }
                };
                let ended = ended.unwrap_or_else(|_| "broken off".into());
                responses.note(format!("{manner:?}: {ended}"));
                sleep(next_drop(&mut rng)).await;
            }
        });
    }
}

fn next_drop(rng: &mut StdRng) -> Duration {
    Duration::from_secs_f64(rng.gen_range(DROP_EVERY))
}

async fn drip_call(
    port: u16,
    responses: &KindResponses,
    rng: &mut StdRng,
) -> anyhow::Result<String> {
    let stream = TcpStream::connect(("127.0.0.1", port)).await?;
    let _open = responses.open();
    let (mut from, mut to) = stream.into_split();
    let mut bytes = frames::PREFACE.to_vec();
    frames::settings(&mut bytes);
    frames::headers(STREAM, &frames::export_block(), &mut bytes);
    let [a, b, c, d] = ANNOUNCED.to_be_bytes();
    frames::data(STREAM, &[0, a, b, c, d], &mut bytes);
    to.write_all(&bytes).await?;
    let mut due = Instant::now() + next_drop(rng);
    let mut reader = frames::FrameReader::default();
    loop {
        tokio::select! {
            received = reader.next(&mut from) => match received {
                None => return Ok("closed".into()),
                Some(ServerFrame::GoAway { code }) => return Ok(format!("GOAWAY {code}")),
                Some(ServerFrame::Reset { code }) => return Ok(format!("reset {code}")),
                Some(ServerFrame::Answer) => return Ok("answered".into()),
                Some(received) => frames::reply(received, &mut to).await?,
            },
            () = sleep_until(due) => {
                bytes.clear();
                frames::data(STREAM, &rng.r#gen::<[u8; 8]>(), &mut bytes);
                to.write_all(&bytes).await?;
                due = Instant::now() + next_drop(rng);
            }
        }
    }
}

async fn drip_http1(
    manner: Manner,
    port: u16,
    responses: &KindResponses,
    rng: &mut StdRng,
) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    let _open = responses.open();
    let mut head = String::from("POST /v1/traces HTTP/1.1\r\nhost: localhost\r\n");
    if manner == Manner::Body {
        head += "content-type: application/x-protobuf\r\n";
        head += &format!("content-length: {ANNOUNCED}\r\n\r\n");
    }
    stream.write_all(head.as_bytes()).await?;
    let mut response = [0; 512];
    let mut due = Instant::now() + next_drop(rng);
    loop {
        tokio::select! {
            read = stream.read(&mut response) => {
                return Ok(match read? {
                    0 => "closed".into(),
                    read => {
                        let text = String::from_utf8_lossy(&response[..read]).into_owned();
                        let status = text.split(' ').nth(1).unwrap_or("without a status");
                        format!("HTTP {status}")
                    }
                });
            }
            () = sleep_until(due) => {
                let drop = if manner == Manner::Head { "x-drop: 1\r\n" } else { "drop" };
                stream.write_all(drop.as_bytes()).await?;
                due = Instant::now() + next_drop(rng);
            }
        }
    }
}
