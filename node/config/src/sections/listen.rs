//! The section `listen`: the address of each port, and how the ports are protected.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tributary_model::Tenant;
use tributary_tls::pki::check_host;

use crate::checks::Checks;
use crate::yaml::{choice, quoted, section};

const LOCALHOST: &str = "localhost";

section! {
    /// Where the ports listen.
    pub struct Listen {
        /// The IP address of all ports: `localhost` for both loopback addresses, 0.0.0.0 for all of
        /// IPv4, "::" for all. --listen wins.
        pub address: String = LOCALHOST.into(),
        /// The host names and IP addresses under which others reach a core, for its certificate.
        /// Other nodes use the first one. --host adds to them. An edge has those that its token
        /// names.
        pub hosts: Vec<String> = Vec::new(),
        /// Another address for this port, such as 10.0.0.5:4317 or localhost:4317. Empty: `address`
        /// with port 4317.
        pub otlp_grpc: String = String::new(),
        /// Another address for port 4318.
        pub otlp_http: String = String::new(),
        /// Another address for port 9090.
        pub api: String = String::new(),
        /// Another address for port 8428, which is VictoriaMetrics's and has the same API.
        pub api_victoriametrics: String = String::new(),
        /// Another address for port 8888.
        pub self_metrics: String = String::new(),
        /// Another address for port 8889.
        pub span_metrics: String = String::new(),
        /// Another address for port 13133, which never has TLS or API keys.
        pub health: String = String::new(),
        /// Another address for UDP port 7443.
        pub link: String = String::new(),
        /// Another address for port 7444. Beyond loopback it requires TLS and an operator key,
        /// whatever the fields below say.
        pub admin: String = String::new(),
        /// A second address with the same services as port 7444, such as 0.0.0.0:443 for sites that
        /// may reach no other port. Empty: none.
        pub admin_extra: String = String::new(),
        /// Your own TLS certificate for the ports that clients use. Without it, the node presents a
        /// certificate from the cluster's CA.
        pub tls: Tls = Tls::default(),
        /// Lets senders of OTLP and remote write present a certificate in place of an API key.
        pub client_certificates: ClientCertificates = ClientCertificates::default(),
        /// `auto` requires API keys if a port listens beyond loopback. Use `always` behind a proxy
        /// on this machine that does not authenticate clients. Use `never` behind a proxy that
        /// authenticates all clients: the header X-Scope-OrgID then names the tenant.
        pub require_api_keys: RequireApiKeys = RequireApiKeys::Auto,
        /// The host names, such as metrics.example.com or *.example.com, that ports without API keys
        /// serve besides localhost and IP addresses. With `require_api_keys: never`, an empty list
        /// allows all names.
        pub allowed_hosts: Vec<String> = Vec::new(),
    }
}

choice! {
    /// When the ports for clients require API keys.
    pub enum RequireApiKeys {
        Auto = "auto",
        Always = "always",
        Never = "never",
    }
}

section! {
    /// TLS for clients. The files are in PEM, and are read again when they change.
    pub struct Tls {
        /// The file with the certificate, followed by its chain. It is read again when it changes.
        pub cert_file: String = String::new(),
        /// The file with its private key.
        pub key_file: String = String::new(),
        /// Speaks plain HTTP beyond loopback too, for a proxy that terminates TLS.
        pub insecure: bool = false,
    }
}

section! {
    /// The client certificates that the ports accept.
    pub struct ClientCertificates {
        /// The file with the certificates of your CAs, in PEM. It is read at startup.
        pub ca_file: String = String::new(),
        /// The tenant for which each DNS name or URI in a certificate may write, such as
        /// `{collector.example.com: shop}`. All other names are refused.
        pub tenants: BTreeMap<String, String> = BTreeMap::new(),
    }
}

impl ClientCertificates {
    pub fn tenants_by_name(&self) -> BTreeMap<String, Tenant> {
        self.tenants
            .iter()
            .filter_map(|(name, tenant)| Some((name.clone(), Tenant::new(tenant).ok()?)))
            .collect()
    }

    fn check(&self, checks: &mut Checks) {
        if self.ca_file.is_empty() != self.tenants.is_empty() {
            checks.invalid("tenants", "only one of them", "both ca_file and tenants, or neither");
        }
        for tenant in self.tenants.values() {
            checks.tenant("tenants", tenant);
        }
    }
}

/// Where one port listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenAddress {
    /// The IP address, or `None` for both loopback addresses, of IPv4 and of IPv6.
    pub ip: Option<IpAddr>,
    pub port: u16,
}

impl ListenAddress {
    pub fn is_loopback(&self) -> bool {
        self.ip.is_none_or(|ip| ip.is_loopback())
    }

    /// The address of the port's only or first socket.
    pub fn socket(&self) -> SocketAddr {
        (self.ip.unwrap_or(Ipv4Addr::LOCALHOST.into()), self.port).into()
    }

    /// The address at which the process reaches its own port.
    pub fn local(&self) -> SocketAddr {
        match self.ip {
            Some(IpAddr::V4(Ipv4Addr::UNSPECIFIED)) => (Ipv4Addr::LOCALHOST, self.port).into(),
            Some(IpAddr::V6(Ipv6Addr::UNSPECIFIED)) => (Ipv6Addr::LOCALHOST, self.port).into(),
            Some(_) | None => self.socket(),
        }
    }
}

impl Listen {
    /// The address of a port whose own field has the value `own`. If that is empty, it is `address`
    /// with `usual_port`. Returns `None` if the address is invalid.
    pub fn resolve(&self, own: &str, usual_port: u16) -> Option<ListenAddress> {
        if own.is_empty() {
            let ip =
                if self.address == LOCALHOST { None } else { Some(self.address.parse().ok()?) };
            return Some(ListenAddress { ip, port: usual_port });
        }
        let address = match own.split_once(':') {
            Some((LOCALHOST, port)) => ListenAddress { ip: None, port: port.parse().ok()? },
            _ => {
                let socket: SocketAddr = own.parse().ok()?;
                ListenAddress { ip: Some(socket.ip()), port: socket.port() }
            }
        };
        (address.port > 0).then_some(address)
    }

    pub(crate) fn check(&self, checks: &mut Checks) {
        if self.resolve("", 0).is_none() {
            checks.invalid(
                "address",
                quoted(&self.address),
                "localhost, or an IP address such as 0.0.0.0",
            );
        }
        for (at, name) in
            self.hosts.iter().enumerate().filter(|(_, name)| check_host(name).is_err())
        {
            checks.invalid(
                &format!("hosts[{at}]"),
                quoted(name),
                "a host name or an IP address, without a port",
            );
        }
        for (at, name) in self.allowed_hosts.iter().enumerate() {
            if check_host(name.strip_prefix("*.").unwrap_or(name)).is_err() {
                let wanted = "a host name without a port, which may begin with *.";
                checks.invalid(&format!("allowed_hosts[{at}]"), quoted(name), wanted);
            }
        }
        for (field, own) in [
            ("otlp_grpc", &self.otlp_grpc),
            ("otlp_http", &self.otlp_http),
            ("api", &self.api),
            ("api_victoriametrics", &self.api_victoriametrics),
            ("self_metrics", &self.self_metrics),
            ("span_metrics", &self.span_metrics),
            ("health", &self.health),
            ("link", &self.link),
            ("admin", &self.admin),
            ("admin_extra", &self.admin_extra),
        ] {
            if !own.is_empty() && self.resolve(own, 0).is_none() {
                checks.invalid(
                    field,
                    quoted(own),
                    "localhost or an IP address with a port, such as 10.0.0.5:4317",
                );
            }
        }
        checks.section("client_certificates", |checks| self.client_certificates.check(checks));
        let Tls { cert_file, key_file, insecure } = &self.tls;
        if cert_file.is_empty() != key_file.is_empty() {
            checks.invalid("tls", "one file", "both cert_file and key_file");
        }
        if *insecure && !cert_file.is_empty() {
            checks.invalid("tls.insecure", true, "false, or no listen.tls.cert_file");
        }
    }
}
