//! The ports of a process, and its listeners.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::{Context, Result, bail};
use tokio::net::TcpListener;
use tributary_config::{Listen, ListenAddress};
use tributary_receivers::serving::Listeners;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ports {
    pub(crate) otlp_grpc: ListenAddress,
    pub(crate) otlp_http: ListenAddress,
    pub(crate) api: ListenAddress,
    /// VictoriaMetrics's port, with the same API.
    pub(crate) api_victoriametrics: ListenAddress,
    pub(crate) self_metrics: ListenAddress,
    pub(crate) span_metrics: ListenAddress,
    pub(crate) health: ListenAddress,
    /// The UDP port of the link, for other nodes.
    pub(crate) link: ListenAddress,
    pub(crate) admin: ListenAddress,
    pub(crate) admin_extra: Option<ListenAddress>,
}

impl Ports {
    pub(crate) fn new(listen: &Listen, offset: u16) -> Result<Self> {
        let port = |own: &str, usual| -> Result<ListenAddress> {
            let ListenAddress { ip, port } = listen.resolve(own, usual).with_context(|| {
                format!(
                    "cannot listen on {:?}: give an IP address, such as 0.0.0.0",
                    listen.address
                )
            })?;
            let port = port.checked_add(offset).with_context(|| {
                let most = u16::MAX - 13133;
                format!("--port-offset {offset} is too large, since ports end at 65535: use at most {most}")
            })?;
            Ok(ListenAddress { ip, port })
        };
        Ok(Ports {
            otlp_grpc: port(&listen.otlp_grpc, 4317)?,
            otlp_http: port(&listen.otlp_http, 4318)?,
            api: port(&listen.api, 9090)?,
            api_victoriametrics: port(&listen.api_victoriametrics, 8428)?,
            self_metrics: port(&listen.self_metrics, 8888)?,
            span_metrics: port(&listen.span_metrics, 8889)?,
            health: port(&listen.health, 13133)?,
            link: port(&listen.link, 7443)?,
            admin: port(&listen.admin, 7444)?,
            admin_extra: if listen.admin_extra.is_empty() {
                None
            } else {
                Some(port(&listen.admin_extra, 0)?)
            },
        })
    }

    /// Whether other machines may reach any port but that for health checks.
    pub(crate) fn is_exposed(&self) -> bool {
        let Ports {
            otlp_grpc,
            otlp_http,
            api,
            api_victoriametrics,
            self_metrics,
            span_metrics,
            health: _,
            link,
            admin,
            admin_extra,
        } = self;
        ![otlp_grpc, otlp_http, api, api_victoriametrics, self_metrics, span_metrics, link, admin]
            .into_iter()
            .chain(admin_extra)
            .all(ListenAddress::is_loopback)
    }

    pub(crate) async fn listen_for_otlp(&self) -> Result<Listeners> {
        Ok(Listeners {
            grpc: listen(self.otlp_grpc, "OTLP/gRPC").await?,
            http: listen(self.otlp_http, "OTLP/HTTP").await?,
        })
    }
}

/// Joins a host name or an IP address with a port.
pub(crate) fn with_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Listens on a TCP port. `what` names its purpose in errors.
pub(crate) async fn listen(at: ListenAddress, what: &str) -> Result<Vec<TcpListener>> {
    let mut listeners = Vec::new();
    let port = at.port;
    let second = at.ip.is_none().then(|| SocketAddr::from((Ipv6Addr::LOCALHOST, port)));
    for address in [at.socket()].into_iter().chain(second) {
        match TcpListener::bind(address).await {
            Ok(listener) => listeners.push(listener),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => bail!(
                "port {port} ({what}) is already in use on {}: stop the process that uses it, or move all ports \
                 with --port-offset N",
                address.ip()
            ),
            Err(error) if Some(address) == second && is_no_such_address(&error) => {}
            Err(error) => {
                return Err(error).with_context(|| format!("cannot listen on {address} ({what})"));
            }
        }
    }
    Ok(listeners)
}

/// Whether the error means that the machine has no IPv6: `::1` does not exist, or the address
/// family is unknown.
fn is_no_such_address(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrNotAvailable
        || error.raw_os_error() == Some(libc::EAFNOSUPPORT)
}

/// Listens on a free loopback port that the system chooses.
pub(crate) async fn listen_anywhere() -> Result<(TcpListener, SocketAddr)> {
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
        let ports = Ports::new(&Listen::default(), 1000).expect("fits");
        assert_eq!((ports.otlp_grpc.port, ports.health.port), (5317, 14133));
        let error = Ports::new(&Listen::default(), 60000).expect_err("beyond").to_string();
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
        let error = listen(ListenAddress { ip: None, port: address.port() }, "OTLP/gRPC")
            .await
            .expect_err("taken")
            .to_string();
        assert!(error.contains(&format!("port {} (OTLP/gRPC) is already in use", address.port())));
        assert!(error.contains("--port-offset"));
    }
}
