//! Calls of HTTP/2 whose heads are nearly as large as the product says it takes, and whose bodies
//! never come: as many on each connection as it allows.

use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::frames::{self, FrameReader, ServerFrame};
use super::responses::KindResponses;
use crate::load::Ports;

pub(super) const CONNECTIONS: u32 = 64;
pub(super) const STREAMS: u32 = 128;
pub(super) const SENT: &str = "heads sent";
/// The time over which the connections are opened.
const ARRIVAL: Duration = Duration::from_secs(2);
/// The time for which a client holds its connection before it reconnects.
const HOLD: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_secs(1);
/// The limit that is assumed if the product announces none.
const USUAL_LIMIT: u32 = 16 << 10;
/// An upper bound on the size of the header fields that every call has.
const OTHER_FIELDS: usize = 512;

/// The way in which a request's headers are filled up to the limit.
#[derive(Clone, Copy, Debug)]
enum Filling {
    /// One long value.
    Long,
    /// As many fields as fit: each takes more memory than it is counted for.
    Many,
}

pub(super) fn join(ports: Ports, responses: &KindResponses, crowd: &mut JoinSet<()>) {
    for number in 0..CONNECTIONS {
        let responses = responses.clone();
        // Both ports speak HTTP/2.
        let port = if number % 2 == 0 { ports.grpc } else { ports.http };
        let filling = if number / 2 % 2 == 0 { Filling::Long } else { Filling::Many };
        crowd.spawn(async move {
            sleep(ARRIVAL * number / CONNECTIONS).await;
            loop {
                let hold = Instant::now() + HOLD;
                let ended = match timeout_at(hold, send(port, filling, &responses)).await {
                    Ok(ended) => ended.unwrap_or_else(|_| "broken off".into()),
                    Err(_) => "held to the end".into(),
                };
                responses.note(ended);
                sleep(PAUSE).await;
            }
        });
    }
}

/// Runs until the server ends the connection, and returns how it did so.
async fn send(port: u16, filling: Filling, responses: &KindResponses) -> anyhow::Result<String> {
    let stream = TcpStream::connect(("127.0.0.1", port)).await?;
    let _open = responses.open();
    let (mut from, mut to) = stream.into_split();
    let mut opening = frames::PREFACE.to_vec();
    frames::settings(&mut opening);
    to.write_all(&opening).await?;
    let mut reader = FrameReader::default();
    let mut is_sent = false;
    while let Some(received) = reader.next(&mut from).await {
        frames::reply(received, &mut to).await?;
        match received {
            ServerFrame::Settings { head_bytes } if !is_sent => {
                to.write_all(&calls(head_bytes.unwrap_or(USUAL_LIMIT), filling)).await?;
                responses.add(SENT, STREAMS.into());
                is_sent = true;
            }
            ServerFrame::Answer => responses.note("answered"),
            ServerFrame::Reset { code } => responses.note(format!("reset {code}")),
            ServerFrame::GoAway { code } => return Ok(format!("GOAWAY {code}")),
            _ => {}
        }
    }
    Ok("closed".into())
}

fn calls(head_bytes: u32, filling: Filling) -> Vec<u8> {
    let block = block(head_bytes as usize, filling);
    let mut bytes = Vec::new();
    for stream in (1..).step_by(2).take(STREAMS as usize) {
        frames::headers(stream, &block, &mut bytes);
    }
    bytes
}

fn block(head_bytes: usize, filling: Filling) -> Vec<u8> {
    let mut block = frames::export_block();
    let free_bytes = head_bytes.saturating_sub(OTHER_FIELDS);
    match filling {
        Filling::Long => {
            let value = vec![b'a'; free_bytes.saturating_sub(frames::FIELD_BYTES)];
            frames::field(b"x-long", &value, &mut block);
        }
        Filling::Many => {
            for number in 0..free_bytes / (NAME_BYTES + frames::FIELD_BYTES) {
                frames::field(format!("x-{number:04}").as_bytes(), b"", &mut block);
            }
        }
    }
    block
}

const NAME_BYTES: usize = "x-0000".len();

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u32 = 64 << 10;

    /// How many streams a product with that limit takes, and the bytes of a head as HTTP/2 counts
    /// them.
    async fn taken(filling: Filling) -> (u32, usize) {
        let (client, server) = tokio::io::duplex(1 << 20);
        let (_read, mut write) = tokio::io::split(client);
        let mut bytes = frames::PREFACE.to_vec();
        frames::settings(&mut bytes);
        bytes.extend(calls(LIMIT, filling));
        let writing = tokio::spawn(async move { (write.write_all(&bytes).await, write) });
        let mut builder = h2::server::Builder::new();
        builder.max_header_list_size(LIMIT).max_concurrent_streams(STREAMS);
        let mut served = builder.handshake::<_, bytes::Bytes>(server).await.unwrap();
        let mut calls = Vec::new();
        let mut largest = 0;
        while calls.len() < STREAMS as usize {
            let (request, respond) = served.accept().await.unwrap().unwrap();
            let fields = request.headers().iter();
            let bytes = fields.map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
            largest = largest.max(bytes);
            // The call stays in flight.
            calls.push((request, respond));
        }
        writing.await.unwrap().0.unwrap();
        (calls.len() as u32, largest)
    }

    #[tokio::test]
    async fn heads_are_taken_and_near_the_limit() {
        for filling in [Filling::Long, Filling::Many] {
            let (streams, bytes) = taken(filling).await;
            assert_eq!(streams, STREAMS, "{filling:?}");
            let limit = LIMIT as usize;
            assert!((limit * 98 / 100..limit).contains(&bytes), "{filling:?}: {bytes} bytes");
        }
    }
}
