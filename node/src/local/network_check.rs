//! `tributary edge --check`: tests each step of the way from this machine to the cores, and says
//! what to ask of the network team. It changes nothing, so it can run beside the edge.

use std::fmt::{self, Display};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use futures::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket, lookup_host};
use tokio::time::{Instant, timeout};
use tributary_client::SCRIPT_PATH;
use tributary_config::LinkTransport;
use tributary_identity::{CredentialsError, IdentityRecord, JoinToken, Role};
use tributary_link::{Addresses, Identity, Link, ProtocolErrors, Proxy, SystemNetwork};
use tributary_runtime::{Clock, MAX_CLOCK_OFFSET, SystemClock};
use tributary_time::{Millis, Timestamp};
use tributary_tls::Alpn;
use tributary_tls::pki::{CORE_DNS_NAME, TrustedCas};

use crate::edge::CoreList;
use crate::process::Options;

/// The timeout for one step of the network check, which takes up to two round trips.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The sizes of the UDP probes in bytes, without the 28 of the headers. QUIC needs the first one.
const PROBE_BYTES: [usize; 4] = [1200, 1252, 1372, 1472];
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
/// The beginning of a QUIC packet with a reserved version and empty connection ids. Each server
/// responds to it with the list of its versions (RFC 9000, section 6).
const PROBE_HEADER: [u8; 7] = [0xc0, 0x0a, 0x0a, 0x0a, 0x0a, 0, 0];

/// The results of the checks of one address, in the order of their steps.
struct Findings {
    title: String,
    steps: Vec<(&'static str, Result<String, String>)>,
    /// Whether the edge can work over this address.
    is_usable: bool,
}

struct Check {
    ca: TrustedCas,
    /// The edge's identity on the link. It is `None` before the edge has joined.
    identity: Option<Identity>,
}

pub async fn run(options: Options) -> Result<()> {
    let Options { data, config, joining, .. } = options;
    let transport = config.link.transport;
    let (check, mut addresses) = match IdentityRecord::read(&data) {
        Ok((key, credentials)) => {
            let ca =
                TrustedCas::from_pem(&credentials.ca).context("the CA certificate is damaged")?;
            let identity = Identity::new(&credentials.ca, &credentials.link_certificate, &key)?;
            let cores = CoreList::new(identity.name().short().into(), &config, &joining.join);
            (Check { ca, identity: Some(identity) }, cores.all_in_order(&credentials.cores))
        }
        Err(CredentialsError::Unreadable(..) | CredentialsError::NotJoined)
            if joining.has_token() =>
        {
            let token: JoinToken = joining.secret(Role::Edge)?.parse()?;
            let addresses = Addresses { quic: config.link.cores, tcp: joining.join };
            (Check { ca: token.ca.into(), identity: None }, addresses)
        }
        Err(error) => {
            bail!(
                "{error}. Give the edge's --data, as a user who may read it, or --join and a token"
            )
        }
    };
    if transport == LinkTransport::Tcp {
        addresses.quic.clear();
    }
    let (over_tcp, over_udp) = tokio::join!(
        join_all(addresses.tcp.iter().map(|address| check.admin_port(address))),
        join_all(addresses.quic.iter().map(|address| check.link_port(address))),
    );
    for findings in over_tcp.iter().chain(&over_udp) {
        println!("{findings}");
    }
    let works = |results: &[Findings]| results.iter().any(|findings| findings.is_usable);
    ensure!(
        works(&over_tcp),
        "this edge cannot join or renew its certificate, for the reasons after FAILED above. It needs outbound TCP to one of {}, or to another admin port that you give with --join",
        addresses.tcp.join(", ")
    );
    if over_tcp.iter().any(|findings| !findings.is_usable) {
        println!("One admin port is enough, so those that have failed are not needed.");
    }
    let for_quic = format!(
        "ask for outbound UDP to {} with an MTU of at least 1,228 bytes",
        addresses.quic.join(", ")
    );
    if check.identity.is_none() {
        println!("The network lets the edge join. Its token was not tested.");
    } else if works(&over_udp) {
        println!("The edge can reach the cores over QUIC and over TCP.");
    } else if transport == LinkTransport::Quic {
        bail!("QUIC does not work, and link.transport forbids TCP: set it to auto, or {for_quic}");
    } else if transport == LinkTransport::Tcp {
        println!("The edge can reach the cores over TCP.");
    } else {
        println!(
            "The edge can reach the cores only over TCP, which is enough. QUIC copes better with packet loss: for that, {for_quic}."
        );
    }
    Ok(())
}

impl Check {
    async fn admin_port(&self, address: &str) -> Findings {
        let mut findings = Findings::new(format!("{address}, the admin port (TCP)"));
        let offset = match SystemNetwork::from_env().proxy_for(address) {
            Some(proxy) => self.through_proxy(&proxy, address, &mut findings).await,
            None => {
                findings
                    .steps
                    .push(("proxy", Ok("HTTPS_PROXY names none for this address".into())));
                self.directly(address, &mut findings).await
            }
        };
        let Some(offset) = offset else { return findings };
        let difference = format!("it differs from the core's by {} s", offset.as_secs());
        findings.is_usable = offset.abs() <= MAX_CLOCK_OFFSET;
        let outcome = if findings.is_usable {
            Ok(difference)
        } else {
            Err(format!("{difference}: switch time synchronisation on"))
        };
        findings.steps.push(("clock", outcome));
        let route = Addresses { quic: Vec::new(), tcp: vec![address.into()] };
        // The port serves renewals even if it refuses the edge's present certificate.
        self.connect_link(route, &mut findings).await;
        findings
    }

    /// Checks the core through a proxy, and returns the clock offset. Like the edge, it tries a
    /// direct connection if the proxy fails. That attempt is only shown if it works.
    async fn through_proxy(
        &self,
        proxy: &Proxy,
        address: &str,
        findings: &mut Findings,
    ) -> Option<Millis> {
        let tunnel = findings.note("proxy", proxy.tunnel(address).await, |_| {
            format!("{} opens a tunnel", proxy.address())
        });
        if let Some(offset) = self.verify_core(tunnel, findings).await {
            return Some(offset);
        }
        let mut direct = Findings::new(String::new());
        let offset = self.directly(address, &mut direct).await?;
        findings.steps.extend(direct.steps);
        Some(offset)
    }

    async fn directly(&self, address: &str, findings: &mut Findings) -> Option<Millis> {
        findings.resolve(address).await?;
        let connected = tributary_link::connect_directly(address).await;
        let stream = findings.note("TCP", connected, |_| "a direct connection works".into());
        self.verify_core(stream, findings).await
    }

    /// Verifies the core's certificate over `stream`, and returns how far this machine's clock is
    /// ahead of the core's. Returns `None` without a stream, or if the check fails.
    async fn verify_core(
        &self,
        stream: Option<TcpStream>,
        findings: &mut Findings,
    ) -> Option<Millis> {
        let offset = in_time(self.clock_offset(stream?)).await;
        findings.note("certificate", offset, |_| "the core has one from the cluster's CA".into())
    }

    /// Verifies the core, and compares this machine's clock with the header `Date` of a response.
    async fn clock_offset(&self, stream: TcpStream) -> Result<Millis> {
        let mut stream =
            Box::pin(tributary_tls::connect(stream, self.ca, CORE_DNS_NAME, Alpn::Http1)).await?;
        stream.write_all(format!("HEAD {SCRIPT_PATH} HTTP/1.0\r\n\r\n").as_bytes()).await?;
        let mut response = Vec::new();
        // The date is enough, however the connection ends.
        let _ = stream.take(16 << 10).read_to_end(&mut response).await;
        let response = String::from_utf8_lossy(&response);
        let date = response.lines().find_map(|line| line.strip_prefix("date: "));
        let date = httpdate::parse_http_date(date.context("the core's response has no date")?)?;
        let core_time = Timestamp::EPOCH + Millis::from_duration(date.duration_since(UNIX_EPOCH)?);
        Ok(SystemClock.now() - core_time)
    }

    async fn link_port(&self, address: &str) -> Findings {
        let mut findings = Findings::new(format!("{address}, the link (UDP)"));
        let Some(core) = findings.resolve(address).await else { return findings };
        let probes = join_all(PROBE_BYTES.map(|bytes| probe(core, bytes))).await;
        let round_trip = probes.iter().flatten().min().ok_or(
            "no response: a firewall blocks UDP to this port, the MTU is below 1,228 bytes, or the core is not running",
        );
        findings.note("UDP", round_trip, |took| {
            format!("the round trip takes {} ms", took.as_millis())
        });
        if let Some(largest) = probes.iter().rposition(Option::is_some) {
            let mtu = format!(
                "packets of {} bytes arrive, and QUIC needs 1228",
                PROBE_BYTES[largest] + 28
            );
            findings.steps.push(("MTU", Ok(mtu)));
            findings.is_usable =
                self.connect_link(vec![address.to_owned()].into(), &mut findings).await;
        }
        findings
    }

    /// Makes a connection with the edge's own certificate, if it has one. Returns false if that
    /// fails.
    async fn connect_link(&self, route: Addresses, findings: &mut Findings) -> bool {
        let Some(identity) = self.identity.clone() else { return true };
        let hours = (identity.validity().expires.as_secs() - SystemClock.now().as_secs()) / 3600;
        let link = Link::new(
            SystemNetwork::from_env(),
            identity,
            route,
            TIMEOUT,
            ProtocolErrors::default(),
        );
        findings
            .note("link", link.connect().await, |()| {
                format!("it connects, and the edge's certificate has {hours} h left")
            })
            .is_some()
    }
}

/// Returns the time until a core responds to a datagram of this size, if it does.
async fn probe(core: SocketAddr, bytes: usize) -> Option<Duration> {
    let own: SocketAddr = match core {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(own).await.ok()?;
    socket.connect(core).await.ok()?;
    let mut datagram = PROBE_HEADER.to_vec();
    datagram.resize(bytes, 0);
    let began = Instant::now();
    // One of them may be lost.
    for _ in 0..3 {
        socket.send(&datagram).await.ok()?;
    }
    timeout(PROBE_TIMEOUT, socket.recv(&mut datagram)).await.ok()?.ok()?;
    Some(began.elapsed())
}

async fn in_time<T>(step: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(TIMEOUT, step).await.context("there is no response")?
}

impl Findings {
    fn new(title: String) -> Self {
        Findings { title, steps: Vec::new(), is_usable: false }
    }

    /// Records the outcome of a step, and returns its result.
    fn note<T>(
        &mut self,
        step: &'static str,
        outcome: Result<T, impl Display>,
        describe: impl FnOnce(&T) -> String,
    ) -> Option<T> {
        self.steps.push((step, outcome.as_ref().map(describe).map_err(ToString::to_string)));
        outcome.ok()
    }

    async fn resolve(&mut self, address: &str) -> Option<SocketAddr> {
        let found =
            in_time(async { lookup_host(address).await?.next().context("it has no address") });
        let found = found.await.map_err(|error| {
            format!("the name cannot be resolved: {error}. Ask for a DNS record, or add it to /etc/hosts")
        });
        self.note("DNS", found, |socket| socket.ip().to_string())
    }
}

impl Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.title)?;
        for (step, outcome) in &self.steps {
            match outcome {
                Ok(text) => writeln!(f, "  {step:<12} ok      {text}")?,
                Err(text) => writeln!(f, "  {step:<12} FAILED  {text}")?,
            }
        }
        Ok(())
    }
}
