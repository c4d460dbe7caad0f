//! The first start of a node: it bootstraps a cluster, or joins one with a token.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};
use tracing::{info, warn};
use tributary_access::Fingerprint;
use tributary_client::{IdentityRecord, JoinToken, Role, connect, read_secret};
use tributary_journal::disk::Files;
use tributary_link::pki::{CertificateAuthority, NodeKey, PeerName, check_host};
use tributary_proto::admin::registration_client::RegistrationClient;
use tributary_proto::admin::{JoinRequest, NodeCredentials};
use tributary_proto::{Clock, SystemClock};

const TOKEN_VARIABLE: &str = "TRIBUTARY_TOKEN";
/// How long a core may take. It gives up earlier on a change that finds no majority.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(40);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const LOG_EVERY: Duration = Duration::from_secs(10);
/// The longest name that a node takes from its machine. It leaves room for a suffix.
const MAX_HOST_NAME_BYTES: usize = 48;

/// What the command line says about the first start. A node that has already joined needs none of it.
#[derive(Clone, Debug, Default)]
pub struct Joining {
    /// Whether a core bootstraps a cluster.
    pub init: bool,
    /// The admin ports of cores.
    pub join: Vec<String>,
    pub token_file: Option<PathBuf>,
    /// The name that the node would like, instead of that of its machine.
    pub name: Option<String>,
    /// The zone of a core that bootstraps a cluster.
    pub zone: Option<String>,
}

/// Why a call of the registration service has failed.
pub(crate) enum CallError {
    /// No core has answered.
    Unavailable(String),
    Refused(String),
}

impl Joining {
    /// Returns the record of a node that has joined. It waits for as long as no core answers. The first core keeps `hosts`
    /// for its later starts, as other nodes keep those of their tokens.
    pub(super) async fn registered(
        &self,
        role: Role,
        hosts: &[String],
        files: &dyn Files,
    ) -> Result<IdentityRecord> {
        let stored = IdentityRecord::load(files).await?;
        if let Some(record) = stored.clone().filter(|record| record.credentials.is_some()) {
            return Ok(record);
        }
        let mut record = stored.unwrap_or_else(IdentityRecord::generate);
        let wanted_name = self.wanted_name()?;
        record.credentials = Some(if self.init {
            hosts.iter().try_for_each(|host| check_host(host))?;
            record.is_bootstrapping = true;
            let CertificateAuthority { certificate, key } =
                CertificateAuthority::create(SystemClock.now_ms())?;
            let name = PeerName::Core(wanted_name).to_string();
            let location = self.zone.clone().unwrap_or_default();
            NodeCredentials {
                name,
                location,
                hosts: hosts.to_vec(),
                ca: certificate,
                ca_key: key,
                ..NodeCredentials::default()
            }
        } else {
            let token = self.token(role)?;
            record.save(files).await?;
            let proof = Some(NodeKey::from_pem(&record.key)?.prove("Join", &token.secret)?);
            let request = JoinRequest {
                proof,
                secret: token.secret,
                is_core: role == Role::Core,
                wanted_name,
            };
            self.join(token.ca, request).await?
        });
        record.save(files).await?;
        Ok(record)
    }

    fn token(&self, role: Role) -> Result<JoinToken> {
        if self.join.is_empty() {
            bail!(match role {
                Role::Core =>
                    "this core belongs to no cluster yet: bootstrap a new one with --init, or join one with the command that 'tributary ctl core token' prints",
                Role::Edge =>
                    "this edge belongs to no cluster yet: start it with the command that 'tributary ctl edge token' prints",
            });
        }
        let text = read_secret(self.token_file.as_deref(), TOKEN_VARIABLE)?;
        text.with_context(|| {
            format!("a new node needs a token, in {TOKEN_VARIABLE} or --token-file")
        })?
        .parse()
    }

    fn wanted_name(&self) -> Result<String> {
        if let Some(name) = &self.name {
            return Ok(format!("core/{name}").parse::<PeerName>().map(|_| name.clone())?);
        }
        let machine = rustix::system::uname().nodename().to_string_lossy().to_lowercase();
        let is_allowed = |c: &char| c.is_ascii_alphanumeric() || *c == '-';
        let name: String =
            machine.chars().take_while(is_allowed).take(MAX_HOST_NAME_BYTES).collect();
        Ok(if name.is_empty() { "node".into() } else { name })
    }

    async fn join(&self, ca: Fingerprint, request: JoinRequest) -> Result<NodeCredentials> {
        let mut log_next = Instant::now() + LOG_EVERY / 2;
        loop {
            let join = |mut core: RegistrationClient<Channel>| {
                let request = request.clone();
                async move { core.join(request).await }
            };
            match call_any(&self.join, ca, join).await {
                Ok(credentials) => {
                    info!(
                        name = credentials.name,
                        "this node has joined the cluster, and needs no token from now on"
                    );
                    return Ok(credentials);
                }
                Err(CallError::Refused(reason)) => return Err(anyhow!(reason)),
                Err(CallError::Unavailable(problems)) if Instant::now() >= log_next => {
                    log_next = Instant::now() + LOG_EVERY;
                    warn!("this node cannot join yet, and keeps trying: {problems}");
                }
                Err(CallError::Unavailable(_)) => {}
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Calls the registration service of one core after the other, until one of them answers.
pub(crate) async fn call_any<A, F: Future<Output = Result<Response<A>, Status>>>(
    addresses: &[String],
    ca: Fingerprint,
    call: impl Fn(RegistrationClient<Channel>) -> F,
) -> Result<A, CallError> {
    let mut problems = Vec::new();
    for address in addresses {
        let channel = match Box::pin(connect(address, Some(ca))).await {
            Ok(channel) => channel,
            Err(error) => {
                problems.push(format!("{error:#}"));
                continue;
            }
        };
        match timeout(ANSWER_TIMEOUT, Box::pin(call(RegistrationClient::new(channel)))).await {
            Ok(Ok(answer)) => return Ok(answer.into_inner()),
            Ok(Err(status))
                if matches!(status.code(), Code::PermissionDenied | Code::InvalidArgument) =>
            {
                return Err(CallError::Refused(status.message().into()));
            }
            Ok(Err(status)) => problems.push(format!("{address}: {}", status.message())),
            Err(_) => problems.push(format!("{address} does not answer")),
        }
    }
    Err(CallError::Unavailable(problems.join("; ")))
}
