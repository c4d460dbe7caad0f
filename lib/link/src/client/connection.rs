//! An open connection to a core, on either transport.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::{Instant, sleep, timeout};
use tributary_proto::link::{LinkRequest, LinkResponse, MAX_RESPONSE_BYTES};

use super::rate_limit::RateLimit;
use super::routes::Route;
use crate::compression::{Compressor, inflate_response};
use crate::frame;
use crate::identity::Validity;
use crate::transport::{ByteCounts, Delivery, Receiver, Sender, http2};

/// The least number of bytes that must arrive at the core within a response timeout, while a
/// request waits to be sent. With less the connection counts as stalled. Keep-alives alone stay
/// below it.
const MIN_PROGRESS_BYTES: u64 = 8 << 10;
/// The most lost bytes for each delivered byte before a connection counts as stalled. Where only
/// small packets pass, the last one of each retransmission would look like progress.
const MAX_LOST_PER_DELIVERED: u64 = 3;
/// The IPv4 and UDP headers of a datagram, which a network provider charges for too.
const DATAGRAM_HEADER_BYTES: u64 = 28;

pub(super) struct Connection {
    pub(super) route: Route,
    pub(super) multiplexer: Multiplexer,
    /// The certificate that this node has shown. The core closes the connection when it expires.
    pub(super) certificate: Validity,
    pub(super) opened: Instant,
    /// The zstd stream for this connection's compressed requests. It is `None` after a compressed
    /// request was cancelled while it was being sent.
    compressor: tokio::sync::Mutex<Option<Compressor>>,
    /// The bytes that all connections of the link have sent and received.
    totals: Arc<ByteCounts>,
    /// The part of this connection's bytes that has been added to `totals`.
    counted: Mutex<CountedBytes>,
}

#[derive(Default)]
struct CountedBytes {
    sent: u64,
    received: u64,
}

/// The bytes of a connection that have arrived at the core, and those that were lost on the
/// way.
struct SendProgress {
    delivered: u64,
    lost: u64,
}

pub(super) enum Multiplexer {
    Quic(quinn::Connection),
    Http2(http2::Client),
}

/// A request, and how to send it.
pub(super) struct Outgoing<'a> {
    pub(super) request: LinkRequest,
    pub(super) bulk: Bytes,
    pub(super) is_compressed: bool,
    /// Whether other requests should overtake this one. Only QUIC can do that.
    pub(super) can_wait: bool,
    pub(super) rate_limit: Option<&'a RateLimit>,
}

impl Connection {
    pub(super) fn new(
        route: Route,
        multiplexer: Multiplexer,
        certificate: Validity,
        totals: Arc<ByteCounts>,
    ) -> Self {
        Connection {
            route,
            multiplexer,
            certificate,
            opened: Instant::now(),
            compressor: Some(Compressor::default()).into(),
            totals,
            counted: Mutex::default(),
        }
    }

    /// Sends a request and reads its response. Sending may take longer than `response_timeout` on a
    /// slow network, as long as bytes arrive. The core may not take longer for its response.
    pub(super) async fn exchange(
        &self,
        outgoing: Outgoing<'_>,
        response_timeout: Duration,
    ) -> io::Result<LinkResponse> {
        let is_compressed = outgoing.is_compressed;
        let mut receiver = tokio::select! {
            biased;
            delivered = async { self.send(outgoing).await?.await } => delivered?,
            () = self.await_stall(response_timeout) => {
                return Err(io::Error::other("requests get stuck: the path drops large packets, or the core does not read them"));
            }
        };
        let read = async {
            let lengths = frame::read_lengths(&mut receiver, MAX_RESPONSE_BYTES).await?;
            frame::read_content(&mut receiver, lengths).await
        };
        let (response, bulk) = timeout(response_timeout, read).await.map_err(io::Error::from)??;
        if is_compressed && !bulk.is_empty() {
            return LinkResponse::decode(inflate_response(&bulk)?).map_err(frame::invalid);
        }
        Ok(response)
    }

    async fn send(&self, outgoing: Outgoing<'_>) -> io::Result<Delivery> {
        let Outgoing { mut request, mut bulk, is_compressed, can_wait, rate_limit } = outgoing;
        // Compressed requests leave in the order in which the core has to inflate them.
        let mut turn = None;
        if is_compressed {
            let mut guard = self.compressor.lock().await;
            let mut compressor =
                guard.take().ok_or_else(|| io::Error::other("an earlier request has failed"))?;
            let header;
            (header, bulk) = compressor.compress(&bulk)?;
            request.compressed = Some(header);
            turn = Some((guard, compressor));
        }
        let (mut sender, delivery) = self.open_stream(can_wait).await?;
        sender.write(frame::head(&request, bulk.len())).await?;
        while !bulk.is_empty() {
            let mut length = bulk.len();
            if let Some(rate_limit) = rate_limit {
                length = length.min(RateLimit::CHUNK_BYTES);
                rate_limit.admit(length).await;
            }
            sender.write(bulk.split_to(length)).await?;
        }
        sender.finish()?;
        if let Some((mut guard, compressor)) = turn {
            *guard = Some(compressor);
        }
        Ok(delivery)
    }

    async fn open_stream(&self, can_wait: bool) -> io::Result<(Sender, Delivery)> {
        let (sender, receiver) = match &self.multiplexer {
            Multiplexer::Quic(connection) => connection.open_bi().await?,
            Multiplexer::Http2(client) => return client.open_stream().await,
        };
        if can_wait {
            sender.set_priority(-1)?;
        }
        let delivery = sender.stopped().map(|acknowledged| {
            acknowledged.map_err(io::Error::other)?;
            Ok(Receiver::Quic(receiver))
        });
        Ok((Sender::Quic(sender), delivery.boxed()))
    }

    async fn await_stall(&self, period: Duration) {
        loop {
            let before = self.send_progress();
            sleep(period).await;
            let after = self.send_progress();
            let least = MIN_PROGRESS_BYTES.max((after.lost - before.lost) / MAX_LOST_PER_DELIVERED);
            if after.delivered.saturating_sub(before.delivered) < least {
                return;
            }
        }
    }

    fn send_progress(&self) -> SendProgress {
        match &self.multiplexer {
            Multiplexer::Quic(connection) => {
                let stats = connection.stats();
                let lost = stats.path.lost_bytes;
                SendProgress { delivered: stats.udp_tx.bytes.saturating_sub(lost), lost }
            }
            Multiplexer::Http2(client) => {
                SendProgress { delivered: client.state().delivered_bytes, lost: 0 }
            }
        }
    }

    pub(super) fn round_trip(&self) -> Duration {
        match &self.multiplexer {
            Multiplexer::Quic(connection) => connection.rtt(),
            Multiplexer::Http2(client) => client.state().round_trip,
        }
    }

    pub(super) fn close_reason(&self) -> Option<String> {
        match &self.multiplexer {
            Multiplexer::Quic(connection) => Some(connection.close_reason()?.to_string()),
            Multiplexer::Http2(client) => client.state().close_reason,
        }
    }

    /// Adds the bytes since the last call to the totals of the link.
    pub(super) fn count_bytes(&self) {
        let mut counted = self.counted.lock();
        let (sent, received) = match &self.multiplexer {
            Multiplexer::Quic(connection) => {
                let on_wire =
                    |udp: quinn::UdpStats| udp.bytes + DATAGRAM_HEADER_BYTES * udp.datagrams;
                let stats = connection.stats();
                (on_wire(stats.udp_tx), on_wire(stats.udp_rx))
            }
            Multiplexer::Http2(client) => (client.counts.sent.get(), client.counts.received.get()),
        };
        self.totals.sent.add(sent - counted.sent);
        self.totals.received.add(received - counted.received);
        *counted = CountedBytes { sent, received };
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.count_bytes();
    }
}
