//! The command-line options for a node's first start, at which it bootstraps or joins a cluster.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use tracing::warn;
use tributary_backup::{PendingRestore, Restore, RestoreTarget};
use tributary_bucket::BucketUrl;
use tributary_client::{GrpcRegistrar, read_secret};
use tributary_config::Config;
use tributary_disk::Files;
use tributary_identity::{JoinOptions, Role, bootstrap, is_registered, join};
use tributary_runtime::{Clock, SystemClock};
use tributary_time::Timestamp;
use tributary_tls::pki::{CertificateAuthority, PeerName};

use crate::backup;
use crate::kubernetes::{self, FirstStart};

const TOKEN_VARIABLE: &str = "TRIBUTARY_TOKEN";
/// The longest name that a node takes from its machine. It leaves space for a suffix.
const MAX_HOST_NAME_BYTES: usize = 48;

/// The options with which a node bootstraps or joins a cluster at its first start. A node that has
/// already joined needs none of them.
#[derive(Clone, Debug, Default)]
pub struct Joining {
    /// Whether a core bootstraps a cluster.
    pub init: bool,
    /// The addresses of the cores' admin ports through which the node joins.
    pub join: Vec<String>,
    pub token_file: Option<PathBuf>,
    /// The name that the node would like, instead of that of its machine.
    pub name: Option<String>,
    /// The zone of a core that bootstraps a cluster.
    pub zone: Option<String>,
    /// The region that an edge names itself, if its join token allows any region.
    pub region: Option<String>,
    /// The backup from which a core that bootstraps a cluster restores it.
    pub restore: Option<RestoreSource>,
}

#[derive(Clone, Debug)]
pub struct RestoreSource {
    pub url: BucketUrl,
    pub until: Option<Timestamp>,
    pub accepts_loss: bool,
    pub takes_over: bool,
}

impl RestoreSource {
    /// Prepares the data folder for the restore, and returns the CA of the old cluster.
    async fn prepare(
        &self,
        config: &Config,
        files: &dyn Files,
    ) -> Result<Option<CertificateAuthority>> {
        let source = backup::open(&self.url, &config.backup)?;
        let own = backup::configured(&config.backup)?;
        if own.is_none() {
            warn!(
                "backup.url is not set, so the restored cluster has no backup, and nothing keeps the old cores from uploading"
            );
        }
        let restore = Restore {
            source: &source,
            until: self.until,
            accepts_loss: self.accepts_loss,
            target: RestoreTarget::Cluster { backup: own.as_ref(), takes_over: self.takes_over },
        };
        let prepared = Box::pin(restore.prepare(files, SystemClock.now())).await;
        prepared.with_context(|| format!("cannot restore {}", self.url))
    }
}

impl Joining {
    /// Bootstraps or joins a cluster, unless the node has done so before.
    pub(super) async fn register(
        &self,
        role: Role,
        config: &Config,
        files: &dyn Files,
    ) -> Result<()> {
        if is_registered(files).await? {
            let Some(restore) = &self.restore else { return Ok(()) };
            match PendingRestore::read(files).await? {
                Some(pending) if restore.accepts_loss => pending.accept_loss(files).await?,
                None if config.kubernetes.name.is_empty() => warn!(
                    "the data folder already belongs to a cluster, so --restore begins no new restore: for one, use an empty folder"
                ),
                _ => {}
            }
            return Ok(());
        }
        self.register_anew(role, config, files).await
    }

    /// Whether the node has a token, with which it could join again.
    pub(crate) fn has_token(&self) -> bool {
        let has_file = self.token_file.as_ref().is_some_and(|file| file.is_file());
        !self.join.is_empty() && (has_file || std::env::var_os(TOKEN_VARIABLE).is_some())
    }

    /// Bootstraps or joins a cluster. A node that has joined before keeps its key.
    pub(crate) async fn register_anew(
        &self,
        role: Role,
        config: &Config,
        files: &dyn Files,
    ) -> Result<()> {
        let wanted_name = self.wanted_name()?;
        let first_start = match kubernetes::installation(&config.kubernetes)? {
            Some(installation) => {
                let may_bootstrap = self.init && wanted_name.ends_with("-0");
                Box::pin(kubernetes::first_start(&installation, self.secret(role)?, may_bootstrap))
                    .await?
            }
            None if self.init && !self.join.is_empty() => {
                bail!(
                    "--join cannot be used with --init or --restore, unless kubernetes.name is set"
                )
            }
            None if self.init => FirstStart::Bootstrap { zone: String::new() },
            None => FirstStart::Join(self.secret(role)?.parse()?),
        };
        let token = match first_start {
            FirstStart::Join(token) => token,
            FirstStart::Bootstrap { zone } => {
                let zone = self.zone.clone().unwrap_or(zone);
                let ca = match &self.restore {
                    Some(restore) => restore.prepare(config, files).await?,
                    None => None,
                };
                return Ok(bootstrap(
                    files,
                    wanted_name,
                    zone,
                    config.listen.hosts.clone(),
                    ca,
                    SystemClock.now(),
                )
                .await?);
            }
        };
        let region = self.region.clone().unwrap_or_default();
        let hosts = if self.region.is_some() { config.listen.hosts.clone() } else { Vec::new() };
        let options =
            JoinOptions { role, cores: self.join.clone(), token, wanted_name, region, hosts };
        Ok(join(files, &GrpcRegistrar, options).await?)
    }

    pub(crate) fn secret(&self, role: Role) -> Result<String> {
        if self.join.is_empty() {
            bail!(match role {
                Role::Core =>
                    "this core belongs to no cluster yet: bootstrap a new one with --init, restore one with --restore, or join one with the command that 'tributary ctl core token' prints",
                Role::Edge =>
                    "this edge belongs to no cluster yet: start it with the command that 'tributary ctl edge token' prints",
            });
        }
        let text = read_secret(self.token_file.as_deref(), TOKEN_VARIABLE)?;
        text.with_context(|| {
            format!("a new node needs a token, in {TOKEN_VARIABLE} or --token-file")
        })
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
