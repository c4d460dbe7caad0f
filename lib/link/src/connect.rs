//! Makes a connection to the first of several cores that responds.

use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quinn::{Connection, ConnectionError, Endpoint};
use tokio::time::{sleep, timeout};

use crate::pki::CORE_DNS_NAME;

/// The timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a core is tried alone before the next one is tried too. A dead core costs only this
/// time.
const HEAD_START: Duration = Duration::from_millis(200);

/// Returns the position of the address that responded, with the connection. The error is that of
/// the first address.
pub(crate) async fn connect_to_any(
    endpoint: &Endpoint,
    client: &quinn::ClientConfig,
    addresses: &[String],
) -> Result<(usize, Connection), String> {
    let attempt = |position: usize| async move {
        sleep(HEAD_START * position as u32).await;
        (position, connect(endpoint, client.clone(), &addresses[position]).await)
    };
    let mut attempts: FuturesUnordered<_> = (0..addresses.len()).map(attempt).collect();
    let mut first_error = String::new();
    while let Some(ended) = attempts.next().await {
        match ended {
            (position, Ok(connection)) => return Ok((position, connection)),
            (0, Err(reason)) => first_error = reason,
            (_, Err(_)) => {}
        }
    }
    Err(first_error)
}

async fn connect(
    endpoint: &Endpoint,
    client: quinn::ClientConfig,
    address: &str,
) -> Result<Connection, String> {
    let mut reason = "the name has no address".to_owned();
    for found in
        look_up(address).await.map_err(|error| format!("its name cannot be resolved: {error}"))?
    {
        let connecting = endpoint.connect_with(client.clone(), found, CORE_DNS_NAME);
        let connected = match connecting {
            Ok(connecting) => timeout(CONNECT_TIMEOUT, connecting).await,
            Err(error) => {
                reason = error.to_string();
                continue;
            }
        };
        match connected {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(error)) => reason = explain(&error),
            Err(_) => {
                reason = "no answer: it does not run, or a firewall blocks UDP to this port".into();
            }
        }
    }
    Err(reason)
}

async fn look_up(address: &str) -> std::io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    Ok(tokio::net::lookup_host(address).await?.collect())
}

/// Says what to do about an error of the TLS handshake.
pub(crate) fn explain(error: &ConnectionError) -> String {
    let error = error.to_string();
    let has_any = |signs: &[&str]| signs.iter().any(|sign| error.to_lowercase().contains(sign));
    let advice = if has_any(&["expired", "not valid yet"]) {
        "The clock of one of the two machines is wrong, or a node has not renewed its certificate yet: an edge does that through the TCP admin port of a core"
    } else if has_any(&["certificate", "unknownissuer"]) {
        "The two nodes have joined different clusters, or one of them has missed the rotation of the CA"
    } else {
        return error;
    };
    format!("{error}. {advice}")
}
