//! Calls the admin API of a core.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, ValueEnum};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::timeout;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};
use tributary_admin_proto::admin_client::AdminClient;
use tributary_admin_proto::login_client::LoginClient;
use tributary_admin_proto::{
    CoreStatus, RegistryChanged, ReplicaStatus, SessionRequest, StatusRequest, StatusResponse,
};
use tributary_client::{connect, read_secret};
use tributary_identity::{CA_FILE, OPERATOR_KEY_FILE, is_on_loopback};
use tributary_runtime::{Clock, SystemClock};
use tributary_tls::pki::TrustedCas;

use crate::session_file::SessionFile;

/// The timeout for a core's response. The core itself gives up earlier on a change that finds no
/// quorum.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);
/// How long the cores at several addresses have to respond to the probe that chooses one of them.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: usize = 64 << 20;
pub(crate) const KEY_VARIABLE: &str = "TRIBUTARY_API_KEY";

type Client = AdminClient<InterceptedService<Channel, SendKey>>;

/// How to reach a core, and what to print.
#[derive(Args)]
pub struct AdminArgs {
    /// Admin port of a core. Of several, separated by commas, one that is fit is used
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "TRIBUTARY_ADDRESS",
        default_value = "localhost:7444"
    )]
    address: String,
    /// Data folder of a core on this machine, which contains the CA certificate and an operator key
    #[arg(long, value_name = "DIR", env = "TRIBUTARY_DATA", default_value_os_t = default_data())]
    pub(crate) data: PathBuf,
    /// File with the CA certificate, instead of the one in the data folder
    #[arg(long, value_name = "FILE", env = "TRIBUTARY_CA_FILE")]
    ca_file: Option<PathBuf>,
    /// File with an API key, mostly an operator's, or - for standard input. The default is TRIBUTARY_API_KEY,
    /// or else the session of `login`, or the key in the data folder
    #[arg(long, value_name = "FILE")]
    api_key_file: Option<PathBuf>,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
    /// The API key that was given, cached because standard input can be read only once.
    #[arg(skip)]
    key: OnceLock<Option<String>>,
    /// The index of the address that is in use, among those in `address`.
    #[arg(skip)]
    chosen: AtomicUsize,
}

/// The default data folder: `./data` if a core was started in the current folder, or else the
/// folder of a core which `install.sh` has installed.
pub(crate) fn default_data() -> PathBuf {
    let [here, installed] = ["./data", "/var/lib/tributary"].map(PathBuf::from);
    if !here.exists() && installed.exists() { installed } else { here }
}

/// Adds the operator key to each call.
#[derive(Clone)]
pub(crate) struct SendKey(Option<AsciiMetadataValue>);

impl Interceptor for SendKey {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            request.metadata_mut().insert("authorization", value.clone());
        }
        Ok(request)
    }
}

impl AdminArgs {
    pub(crate) async fn status(&self) -> Result<StatusResponse> {
        self.call(async |core| core.status(StatusRequest {}).await).await
    }

    /// Connects to the core and makes one call. Errors say what to do.
    pub(crate) async fn call<A>(
        &self,
        call: impl AsyncFnOnce(&mut Client) -> Result<Response<A>, Status>,
    ) -> Result<A> {
        let key =
            Box::pin(self.key()).await?.map(|key| format!("Bearer {key}").parse()).transpose();
        let key = SendKey(
            key.context("the operator key contains characters that are not allowed in an API key")?,
        );
        Box::pin(self.choose_core(&key)).await;
        let client = AdminClient::with_interceptor(self.connect().await?, key);
        self.answer(Box::pin(call(&mut client.max_decoding_message_size(MAX_RESPONSE_BYTES)))).await
    }

    /// Of several addresses, chooses the first core to respond that reaches a quorum and is not
    /// slow, or else one that responds at all.
    async fn choose_core(&self, key: &SendKey) {
        if self.addresses().count() == 1 {
            return;
        }
        let probe = async |(position, address): (usize, &str)| {
            let channel = self.connect_to(address).await.ok()?;
            let client = AdminClient::with_interceptor(channel, key.clone());
            let mut client = client.max_decoding_message_size(MAX_RESPONSE_BYTES);
            match client.status(StatusRequest {}).await {
                Ok(status) => Some((position, is_fit(status.get_ref()))),
                // Without an operator's credential, as during a sign-in, no core says more.
                Err(error) => Some((
                    position,
                    [Code::Unauthenticated, Code::PermissionDenied].contains(&error.code()),
                )),
            }
        };
        let mut probes: FuturesUnordered<_> = self.addresses().enumerate().map(probe).collect();
        let choose = async {
            while let Some(probed) = probes.next().await {
                let Some((position, is_fit)) = probed else { continue };
                self.chosen.store(position, Relaxed);
                if is_fit {
                    return;
                }
            }
        };
        // The call itself then says what is wrong.
        let _ = timeout(PROBE_TIMEOUT, choose).await;
    }

    pub(crate) async fn call_login<A>(
        &self,
        call: impl AsyncFnOnce(&mut LoginClient<Channel>) -> Result<Response<A>, Status>,
    ) -> Result<A> {
        Box::pin(self.choose_core(&SendKey(None))).await;
        self.answer(Box::pin(call(&mut LoginClient::new(self.connect().await?)))).await
    }

    pub(crate) async fn connect(&self) -> Result<Channel> {
        let connected = self.connect_to(self.address()).await;
        if self.addresses().count() == 1 {
            return connected;
        }
        connected.with_context(|| format!("none of the cores at {} can be reached", self.address))
    }

    async fn connect_to(&self, address: &str) -> Result<Channel> {
        let ca = self.ca()?;
        if ca.is_none() && address.contains(':') && !is_on_loopback(address) {
            bail!(
                "a core on another machine needs TLS: give --ca-file a file with the CA certificate, which 'tributary ctl ca show' prints"
            );
        }
        Box::pin(connect(address, ca)).await
    }

    pub(crate) async fn answer<A>(
        &self,
        call: impl Future<Output = Result<Response<A>, Status>>,
    ) -> Result<A> {
        let address = self.address();
        let answer = timeout(RESPONSE_TIMEOUT, call).await;
        let answer = answer.map_err(|_| anyhow!("the core at {address} does not answer: it may hang, or still be waiting for its cluster, as its log would say. Try another core with --address"))?;
        answer.map(Response::into_inner).map_err(|status| match status.code() {
            Code::Cancelled | Code::Unknown | Code::Internal if status.metadata().is_empty() => anyhow!(
                "{address} needs TLS, is not an admin port, or its core has just exited: --data names the data folder of a core on this \
                 machine, and a core prints its admin port at startup"
            ),
            Code::Unauthenticated => Denied(status.message().into()).into(),
            _ => anyhow!("{}", status.message()),
        })
    }

    /// The address of the core that is called.
    fn address(&self) -> &str {
        self.addresses().nth(self.chosen.load(Relaxed)).expect("it was chosen from these")
    }

    /// The address under which the session is saved, whichever core is called.
    pub(crate) fn first_address(&self) -> &str {
        self.addresses().next().expect("a text has at least one part")
    }

    fn addresses(&self) -> impl Iterator<Item = &str> {
        self.address
            .split(',')
            .map(str::trim)
            .map(|address| address.strip_prefix("http://").unwrap_or(address).trim_end_matches('/'))
    }

    fn ca(&self) -> Result<Option<TrustedCas>> {
        let Some(file) = self.ca_file.clone().or_else(|| self.in_data_folder(CA_FILE)) else {
            return Ok(None);
        };
        let text = std::fs::read_to_string(&file)
            .with_context(|| format!("cannot read {}", file.display()))?;
        TrustedCas::from_pem(&text)
            .map(Some)
            .with_context(|| format!("{} contains no certificate", file.display()))
    }

    async fn key(&self) -> Result<Option<String>> {
        if let Some(key) = self.key.get() {
            return Ok(key.clone());
        }
        let given = read_secret(self.api_key_file.as_deref(), KEY_VARIABLE)?;
        if given.is_some() {
            return Ok(self.key.get_or_init(|| given).clone());
        }
        if let Some(session) = self.session().await? {
            return Ok(Some(session));
        }
        read_secret(self.in_data_folder(OPERATOR_KEY_FILE).as_deref(), KEY_VARIABLE)
    }

    async fn session(&self) -> Result<Option<String>> {
        let Some((file, saved)) = SessionFile::find(self.first_address())? else { return Ok(None) };
        if saved.refresh_at <= SystemClock.now() {
            let request = SessionRequest { session: saved.session.clone() };
            match self.call_login(async |core| core.refresh(request).await).await {
                Ok(new) => return file.save(&new).map(|()| Some(new.session)),
                Err(error) => eprintln!("Warning: the session cannot be refreshed: {error:#}"),
            }
        }
        Ok((saved.expires > SystemClock.now()).then_some(saved.session))
    }

    /// The path of a file in the data folder, if it exists, or if this user may not check whether
    /// it does.
    fn in_data_folder(&self, name: &str) -> Option<PathBuf> {
        let file = self.data.join(name);
        file.try_exists().unwrap_or(true).then_some(file)
    }
}

/// Whether the core that has sent a status can change the cluster metadata without delay.
fn is_fit(status: &StatusResponse) -> bool {
    let is_slow = |core: &CoreStatus| core.node == status.node && !core.slow_cause.is_empty();
    let is_current = |replica: &ReplicaStatus| replica.node == status.node && replica.is_current;
    !status.cores.iter().any(is_slow)
        && status.metadata.iter().flat_map(|group| &group.replicas).any(is_current)
}

/// The error of a core that does not accept the credential. Retrying does not help.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0}. 'tributary ctl' takes its credential from --api-key-file, from {KEY_VARIABLE}, from 'tributary ctl login' until you log out, or else from the data folder that --data names. On the \
     machine of a core, 'tributary ctl key recover' replaces a lost one"
)]
pub(crate) struct Denied(String);

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    Table,
    Json,
}

pub(crate) fn print_json(value: &serde_json::Value) {
    println!("{value:#}");
}

/// Says which nodes have not confirmed a change of tenants or API keys. `consequence` continues the
/// sentence "they …".
pub(crate) fn warn_of_lagging_nodes(changed: &RegistryChanged, consequence: &str) {
    if !changed.behind.is_empty() {
        eprintln!(
            "Warning: these nodes are unreachable or slow, and {consequence} until they receive the change: {}.",
            changed.behind.join(", ")
        );
    }
}

/// Writes a file that only its owner can read.
pub(crate) fn write_secret(file: &Path, secret: &str) -> Result<()> {
    let opened = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(file);
    opened
        .and_then(|mut file| writeln!(file, "{secret}"))
        .with_context(|| format!("cannot write {}", file.display()))
}
