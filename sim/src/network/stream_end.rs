//! One end of a simulated TCP connection.

use std::net::IpAddr;

use tokio::sync::mpsc;
use tokio::time::Instant;

/// One end of a TCP connection. Each segment comes with the time at which it was sent.
pub(super) struct StreamEnd {
    pub(super) own: IpAddr,
    pub(super) peer: IpAddr,
    pub(super) outgoing: mpsc::UnboundedSender<(Instant, Vec<u8>)>,
    pub(super) incoming: mpsc::UnboundedReceiver<(Instant, Vec<u8>)>,
}
