//! Requests to the HTTP API of a core or of another Prometheus-compatible server, which are
//! repeated while that is down or busy.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use clap::Args;
use tokio::time::{Instant, sleep};
use tributary_client::read_secret;
use tributary_config::ImportSource;
use tributary_http_client::{Endpoint, EndpointSettings, Request, Response};
use tributary_identity::CA_FILE;
use tributary_model::Tenant;
use tributary_runtime::{Backoff, Cause, Outcome};
use tributary_tls::ClientTls;

use crate::client::{KEY_VARIABLE, default_data};

/// The maximum size of a response, in bytes.
pub(crate) const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// The time for which a request is retried.
const PATIENCE: Duration = Duration::from_secs(120);
/// The shortest delay before a retry about which the user is told.
const LONG_DELAY: Duration = Duration::from_secs(4);
const CORE_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Args)]
pub(crate) struct CoreArgs {
    /// URL of a core's HTTP API
    #[arg(long, default_value = "http://localhost:9090")]
    pub(crate) url: String,
    /// The tenant [default: that of the API key]
    #[arg(long)]
    pub(crate) tenant: Option<String>,
    /// File with an API key of the tenant, or - for standard input. The default is
    /// TRIBUTARY_API_KEY
    #[arg(long, value_name = "FILE")]
    api_key_file: Option<PathBuf>,
    /// File with the core's CA certificate, instead of the one in the data folder or those of the
    /// system
    #[arg(long, value_name = "FILE", env = "TRIBUTARY_CA_FILE")]
    ca_file: Option<PathBuf>,
    /// Data folder of a core on this machine, which contains the CA certificate
    #[arg(long, value_name = "DIR", env = "TRIBUTARY_DATA", default_value_os_t = default_data())]
    data: PathBuf,
}

pub(crate) struct Server {
    endpoint: Endpoint,
    url: String,
    tenant: String,
    /// Whether the server has ever responded. Until then, a failure means that the URL is wrong.
    has_answered: Cell<bool>,
}

impl Server {
    /// Creates the client for the HTTP API of a core. `headers` are added to each request.
    pub(crate) fn core(args: &CoreArgs, headers: &[(&'static str, &str)]) -> Result<Self> {
        let key = read_secret(args.api_key_file.as_deref(), KEY_VARIABLE)?
            .map(|key| ("authorization", format!("Bearer {key}")));
        let tenant = args.tenant.clone().map(|tenant| ("x-scope-orgid", tenant));
        let more = headers.iter().map(|(name, value)| (*name, (*value).to_owned()));
        let headers = key.into_iter().chain(tenant).chain(more);
        let in_data_folder = args.data.join(CA_FILE);
        let ca = args.ca_file.clone().or_else(|| in_data_folder.exists().then_some(in_data_folder));
        let ca_file = ca.map(|file| file.display().to_string()).unwrap_or_default();
        let settings = EndpointSettings {
            headers: headers.map(|(name, value)| (name.into(), value)).collect(),
            tls: ClientTls { ca_file, ..ClientTls::default() },
            timeout: CORE_TIMEOUT,
            ..EndpointSettings::default()
        };
        Server::new(&args.url, settings, args)
    }

    /// Creates the client for another Prometheus-compatible server. `config` is the file with its
    /// credentials.
    pub(crate) fn source(url: &str, config: Option<&Path>, args: &CoreArgs) -> Result<Self> {
        let settings = match config {
            Some(file) => {
                let text = std::fs::read_to_string(file)
                    .with_context(|| format!("cannot read {}", file.display()))?;
                ImportSource::parse(file, &text)?.endpoint_settings()
            }
            None => ImportSource::default().endpoint_settings(),
        };
        Server::new(url, settings, args)
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    fn new(url: &str, settings: EndpointSettings, args: &CoreArgs) -> Result<Self> {
        let url = format!("{}/api/v1", url.trim_end_matches('/'));
        Ok(Server {
            endpoint: Endpoint::new(&url, settings)?,
            url,
            tenant: args.tenant.clone().unwrap_or_else(|| Tenant::default().to_string()),
            has_answered: false.into(),
        })
    }

    /// Sends a request to a path below `/api/v1`, and retries with a backoff while the server is
    /// busy or down. The last response of a server that stays busy is returned.
    pub(crate) async fn ask<'a>(&'a self, request: impl Fn() -> Request<'a>) -> Result<Response> {
        let url = format!("{}{}", self.url, request().path);
        let began = Instant::now();
        let mut backoff = Backoff::outgoing();
        loop {
            let request = Request {
                tenant: &self.tenant,
                max_response_bytes: MAX_RESPONSE_BYTES,
                ..request()
            };
            let result = self.endpoint.send(request).await;
            self.has_answered.set(self.has_answered.get() || result.is_ok());
            let outcome = result.as_ref().map_or_else(Outcome::clone, Response::outcome);
            // Servers respond with 500 to a read that is too large, so a repetition would not help.
            let may_recover = match (&result, &outcome) {
                (Ok(response), Outcome::Unavailable { cause: Cause::Busy, .. }) => {
                    response.status != 500
                }
                (Ok(_), _) => false,
                (Err(_), _) => self.has_answered.get(),
            };
            let delay = match &outcome {
                Outcome::Unavailable { retry_after, .. }
                    if may_recover && began.elapsed() < PATIENCE =>
                {
                    backoff.next_delay_after(*retry_after)
                }
                _ => return result.map_err(|failure| anyhow!(failure.log_text())).context(url),
            };
            if delay >= LONG_DELAY {
                eprintln!("Waiting {} s for {url}: {}", delay.as_secs(), outcome.log_text());
            }
            sleep(delay).await;
        }
    }
}
