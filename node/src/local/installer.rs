//! `tributary installer`: what `install.sh` asks the cluster. The node's private key is the proof,
//! so no operator key is needed.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use tokio::time::{Instant, sleep};
use tonic::transport::Channel;
use tonic::{Response, Status};
use tributary_admin_proto::registration_client::RegistrationClient;
use tributary_admin_proto::{
    AcquireLockRequest, FindArchiveRequest, ReportReleaseRequest, RolloutResponse,
};
use tributary_client::{ARCHIVE_PATH, call_any};
use tributary_identity::{CallError, IdentityRecord};
use tributary_tls::pki::{PeerName, TrustedCas};

use super::PortArgs;

const ASK_EVERY: Duration = Duration::from_secs(2);

#[derive(Args)]
pub struct InstallerArgs {
    /// The node's data folder
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// The node's --join
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    join: Vec<String>,
    #[command(flatten)]
    node: PortArgs,
    /// How long to keep retrying
    #[arg(long, value_name = "DURATION", default_value = "0s")]
    wait: tributary_model::Duration,
    #[command(subcommand)]
    step: Step,
}

#[derive(Subcommand)]
enum Step {
    /// Prints the node's name. Fails if it has not joined a cluster
    Name,
    /// Prints the SHA-256 and the URL of the archive that a core serves
    FindArchive,
    /// Waits for the upgrade lock, which allows the node to restart with a release
    AcquireLock { release: String },
    /// Reports that the node runs a release, and gives up the upgrade lock
    Report {
        release: String,
        /// Reports instead that the release has failed, and why
        #[arg(long, value_name = "REASON")]
        failure: Option<String>,
        /// A timer installs the releases of this node
        #[arg(long)]
        automatic: bool,
    },
}

/// The admin ports that the node knows.
struct Cores {
    addresses: Vec<String>,
    ca: TrustedCas,
}

pub async fn run(InstallerArgs { data, join, node, wait, step }: InstallerArgs) -> Result<()> {
    let (key, credentials) = IdentityRecord::read(&data)?;
    let own = credentials
        .name
        .parse::<PeerName>()?
        .is_core()
        .then_some(node.ports()?.admin.local().to_string());
    let known = credentials
        .cores
        .iter()
        .map(|core| core.admin.clone())
        .filter(|admin| !join.contains(admin));
    let cores = Cores {
        addresses: own.into_iter().chain(join.iter().cloned()).chain(known).collect(),
        ca: TrustedCas::from_pem(&credentials.ca).context("the CA certificate is damaged")?,
    };
    match step {
        Step::Name => println!("{}", credentials.name),
        Step::FindArchive => {
            let request = &FindArchiveRequest { proof: Some(key.prove("FindArchive", "")?) };
            let found = call_any(&cores.addresses, cores.ca, |mut core| async move {
                core.find_archive(request.clone()).await
            });
            match found.await {
                Ok(served) => {
                    println!("{} https://{}{ARCHIVE_PATH}", served.archive_sha256, served.address);
                }
                Err(CallError::Refused(reason) | CallError::Unavailable(reason)) => bail!(reason),
            }
        }
        Step::AcquireLock { release } => {
            let request =
                &AcquireLockRequest { proof: Some(key.prove("AcquireLock", &release)?), release };
            cores
                .ask_until_granted(wait.get(), |mut core| async move {
                    core.acquire_lock(request.clone()).await
                })
                .await?;
        }
        Step::Report { release, failure, automatic } => {
            let proof = Some(key.prove("ReportRelease", &release)?);
            let request = &ReportReleaseRequest {
                proof,
                release,
                failure: failure.unwrap_or_default(),
                is_automatic: automatic,
            };
            cores
                .ask_until_granted(wait.get(), |mut core| async move {
                    core.report_release(request.clone()).await
                })
                .await?;
        }
    }
    Ok(())
}

impl Cores {
    async fn ask_until_granted<F: Future<Output = Result<Response<RolloutResponse>, Status>>>(
        &self,
        timeout: Duration,
        call: impl Fn(RegistrationClient<Channel>) -> F,
    ) -> Result<()> {
        let began = Instant::now();
        let mut printed = String::new();
        loop {
            let reason = match call_any(&self.addresses, self.ca, &call).await {
                Ok(answer) if answer.waiting_for.is_empty() => return Ok(()),
                Ok(answer) => answer.waiting_for,
                Err(CallError::Unavailable(problems)) => problems,
                Err(CallError::Refused(reason)) => bail!(reason),
            };
            if began.elapsed() >= timeout {
                bail!(reason);
            }
            if reason != printed {
                println!("Waiting, since {reason}.");
                printed = reason;
            }
            sleep(ASK_EVERY).await;
        }
    }
}
