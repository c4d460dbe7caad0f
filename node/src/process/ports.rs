//! The ports of a process, on loopback only: 127.0.0.1, and ::1 if the machine has IPv6.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::{Context, bail};
use tokio::net::TcpListener;
use tributary_edge::receivers::Listeners;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ports {
    pub(crate) otlp_grpc: u16,
    pub(crate) otlp_http: u16,
    pub(crate) api: u16,
    /// VictoriaMetrics's port, with the same API.
    pub(crate) api_second: u16,
    pub(crate) self_metrics: u16,
    pub(crate) span_metrics: u16,
    pub(crate) health: u16,
    /// UDP, for other nodes.
    pub(crate) link: u16,
    pub(crate) admin: u16,
}

impl Ports {
    pub(crate) fn with_offset(offset: u16) -> anyhow::Result<Self> {
        let port = |base: u16| {
            base.checked_add(offset).with_context(|| {
                let most = u16::MAX - 13133;
                format!("--port-offset {offset} is too large, since ports end at 65535: use at most {most}")
            })
        };
        Ok(Ports {
            otlp_grpc: port(4317)?,
            otlp_http: port(4318)?,
            api: port(9090)?,
            api_second: port(8428)?,
            self_metrics: port(8888)?,
            span_metrics: port(8889)?,
            health: port(13133)?,
            link: port(7443)?,
            admin: port(7444)?,
        })
    }

    pub(crate) async fn listen_for_otlp(&self) -> anyhow::Result<Listeners> {
        Ok(Listeners {
            grpc: listen(self.otlp_grpc, "OTLP/gRPC").await?,
            http: listen(self.otlp_http, "OTLP/HTTP").await?,
        })
    }
}

pub(crate) fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Listens on a port of all loopback addresses. `what` names its purpose in errors.
pub(crate) async fn listen(port: u16, what: &str) -> anyhow::Result<Vec<TcpListener>> {
    let mut listeners = Vec::new();
    for address in
        [SocketAddr::from((Ipv4Addr::LOCALHOST, port)), (Ipv6Addr::LOCALHOST, port).into()]
    {
        match TcpListener::bind(address).await {
            Ok(listener) => listeners.push(listener),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => bail!(
                "port {port} ({what}) is already in use on {}: stop the process that uses it, or move all ports \
                 with --port-offset N",
                address.ip()
            ),
            Err(error) if address.is_ipv6() && is_no_such_address(&error) => {}
            Err(error) => {
                return Err(error).with_context(|| format!("cannot listen on {address} ({what})"));
            }
        }
    }
    Ok(listeners)
}

/// Whether the error means that the machine has no IPv6: `::1` does not exist, or the address family is unknown.
fn is_no_such_address(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrNotAvailable
        || error.raw_os_error() == Some(libc::EAFNOSUPPORT)
}

/// Listens on a free loopback port that the system chooses.
pub(crate) async fn listen_anywhere() -> anyhow::Result<(TcpListener, SocketAddr)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .context("cannot find a free loopback port")?;
    let address = listener.local_addr()?;
    Ok((listener, address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_moves_all_ports_and_never_overflows() {
        let ports = Ports::with_offset(1000).expect("fits");
        assert_eq!((ports.otlp_grpc, ports.health), (5317, 14133));
        let error = Ports::with_offset(60000).expect_err("beyond").to_string();
        assert_eq!(
            error,
            "--port-offset 60000 is too large, since ports end at 65535: use at most 52402"
        );
    }

    #[test]
    fn only_a_missing_address_is_skipped() {
        for code in [libc::EADDRNOTAVAIL, libc::EAFNOSUPPORT] {
            assert!(is_no_such_address(&io::Error::from_raw_os_error(code)), "{code}");
        }
        for code in [libc::EACCES, libc::EMFILE, libc::EADDRINUSE] {
            assert!(!is_no_such_address(&io::Error::from_raw_os_error(code)), "{code}");
        }
    }

    #[tokio::test]
    async fn error_for_a_port_in_use_names_the_port_and_the_option() {
        let (_held, address) = listen_anywhere().await.expect("binds");
        let error = listen(address.port(), "OTLP/gRPC").await.expect_err("taken").to_string();
        assert!(error.contains(&format!("port {} (OTLP/gRPC) is already in use", address.port())));
        assert!(error.contains("--port-offset"));
    }
}
