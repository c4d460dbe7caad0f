//! A core's port for other nodes.

use anyhow::{Context, Result, bail};
use tributary_core::LinkPort;
use tributary_identity::NodeIdentity;
use tributary_link::quinn::Endpoint;
use tributary_link::{ProtocolErrors, RequestMemory, TcpAcceptor};
use tributary_raft::CoreOptions;

use crate::process::Process;
use crate::process::ports::with_port;

// The configuration reserves this memory, and does not depend on the link.
const _: () = assert!(tributary_config::MIN_LINK_BYTES == RequestMemory::MIN_BYTES);

/// Opens the core's UDP port for other nodes, and sets the addresses in `options` at which they
/// reach this core. The admin port has to pass the TCP connections of edges to the returned
/// acceptor.
pub(super) fn listen(
    process: &Process,
    identity: &NodeIdentity,
    options: &mut CoreOptions,
) -> Result<(LinkPort, TcpAcceptor)> {
    let ports = process.endpoints().ports();
    let address = ports.link.socket();
    if let Some(host) = &process.options().advertise {
        options.address = with_port(host, ports.link.port);
    }
    let host = match (options.address.rsplit_once(':'), identity.hosts.first()) {
        (Some((host, _)), _) => host.trim_matches(['[', ']']).to_owned(),
        (None, Some(host)) if !ports.link.is_loopback() => host.clone(),
        (None, _) if ports.link.socket().ip().is_unspecified() => {
            bail!(
                "other nodes have to reach this core: give its host name or IP address with --host"
            )
        }
        (None, _) => ports.link.socket().ip().to_string(),
    };
    if options.address.is_empty() {
        options.address = with_port(&host, ports.link.port);
    }
    options.admin_address = with_port(&host, ports.admin.port);
    let endpoint = Endpoint::server(identity.link.server_config(), address)
        .with_context(|| format!("cannot listen on UDP port {address} for other nodes"))?;
    let protocol_errors = ProtocolErrors::default();
    let observed = protocol_errors.clone();
    process.registry().add(&[], move || observed.collect());
    let memory = RequestMemory::new(process.budgets().link_bytes);
    let budgets = memory.budgets();
    process.registry().add_budgets(move || budgets.clone());
    let (acceptor, tcp) = TcpAcceptor::new(identity.link.clone());
    let middleware = Box::new(|service| service);
    Ok((LinkPort { endpoint, tcp, memory, protocol_errors, middleware }, acceptor))
}
