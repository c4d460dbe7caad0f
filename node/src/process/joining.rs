//! What the command line says about a node's first start, at which it bootstraps or joins a cluster.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use tributary_client::{GrpcRegistrar, read_secret};
use tributary_identity::{JoinOptions, JoinToken, Role, bootstrap, is_registered, join};
use tributary_journal::disk::Files;
use tributary_link::pki::PeerName;
use tributary_proto::{Clock, SystemClock};

const TOKEN_VARIABLE: &str = "TRIBUTARY_TOKEN";
/// The longest name that a node takes from its machine. It leaves room for a suffix.
const MAX_HOST_NAME_BYTES: usize = 48;

/// A node that has already joined needs none of these options.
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

impl Joining {
    /// Bootstraps or joins a cluster, unless the node has done so before.
    pub(super) async fn register(
        &self,
        role: Role,
        hosts: &[String],
        files: &dyn Files,
    ) -> Result<()> {
        if is_registered(files).await? {
            return Ok(());
        }
        let wanted_name = self.wanted_name()?;
        if self.init {
            let zone = self.zone.clone().unwrap_or_default();
            return Ok(
                bootstrap(files, wanted_name, zone, hosts.to_vec(), SystemClock.now_ms()).await?
            );
        }
        let options =
            JoinOptions { role, cores: self.join.clone(), token: self.token(role)?, wanted_name };
        Ok(join(files, &GrpcRegistrar, options).await?)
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
        Ok(text
            .with_context(|| {
                format!("a new node needs a token, in {TOKEN_VARIABLE} or --token-file")
            })?
            .parse()?)
    }

    fn wanted_name(&self) -> Result<String> {
        if let Some(name) = &self.name {
            return Ok(PeerName::check_short(name).map(|()| name.clone())?);
        }
        let machine = rustix::system::uname().nodename().to_string_lossy().to_lowercase();
        let is_allowed = |c: &char| c.is_ascii_alphanumeric() || *c == '-';
        let name: String =
            machine.chars().take_while(is_allowed).take(MAX_HOST_NAME_BYTES).collect();
        Ok(if name.is_empty() { "node".into() } else { name })
    }
}
