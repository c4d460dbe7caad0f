//! A server outside the cluster, to which requests are sent with its settings.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{TryFutureExt, stream};
use http::{HeaderName, HeaderValue, Method};
use parking_lot::Mutex;
use reqwest::{Body, Client, ClientBuilder, Proxy, Url};
use tokio::time::Instant;
use tributary_model::Tenant;
use tributary_runtime::{Cause, Outcome};
use tributary_tls::ClientTls;

use crate::error::{SettingsError, describe, root_cause};
use crate::placeholders::fill_in_and_note;
use crate::response::Response;
use crate::settings::EndpointSettings;
use crate::signer::Signer;
use crate::tls::builder;

/// How often the files with secrets and certificates are read again.
const READ_EVERY: Duration = Duration::from_secs(1);
/// The slowest upload that is tolerated, as on a slow link that other requests share. A request's
/// timeout is extended by the time that its body needs at this rate.
const SLOWEST_BYTES_PER_SECOND: usize = 16 << 10;
/// The request headers whose value ends with a secret, as in `Bearer TOKEN`. It is redacted from
/// the server's texts, even if it did not come from a placeholder.
const SECRET_HEADERS: [&str; 2] = ["authorization", "x-amz-security-token"];

pub struct Endpoint {
    url: String,
    settings: EndpointSettings,
    configure: Box<dyn Fn(ClientBuilder) -> ClientBuilder + Send + Sync>,
    signer: Option<Signer>,
    loaded: Mutex<Option<Arc<Loaded>>>,
}

pub struct Request<'a> {
    pub method: Method,
    /// A URL that replaces the endpoint's own for this request, such as one that an OpenID provider
    /// has named.
    pub url: Option<&'a str>,
    /// The text that is appended to the endpoint's URL.
    pub path: &'a str,
    pub query: &'a [(&'a str, String)],
    /// The headers that the protocol requires, in addition to those in the endpoint's settings.
    pub headers: &'a [(&'a str, &'a str)],
    /// The value of `${tenant}`.
    pub tenant: &'a str,
    /// The parts of the body, which are sent without a copy.
    pub body: Vec<Bytes>,
    /// A condition that is awaited once the client is connected. If it is false, the request fails
    /// before its body is sent.
    pub may_send: Option<BoxFuture<'static, bool>>,
    pub max_response_bytes: usize,
}

/// An endpoint's settings with their secrets and certificates filled in, as read at the time `at`.
struct Loaded {
    at: Instant,
    headers: Vec<(HeaderName, String)>,
    basic_auth: Option<(String, String)>,
    secrets: Vec<String>,
    proxy: String,
    tls_files: [Option<Vec<u8>>; 3],
    client: Arc<Client>,
}

impl Endpoint {
    /// Creates an endpoint for `url`. Fails if a secret or a certificate cannot be read.
    pub fn new(url: &str, settings: EndpointSettings) -> Result<Self, SettingsError> {
        Endpoint::with_client(url, settings, |builder| builder)
    }

    /// Creates an endpoint for a protocol that needs further options of the client.
    pub fn with_client(
        url: &str,
        settings: EndpointSettings,
        configure: impl Fn(ClientBuilder) -> ClientBuilder + Send + Sync + 'static,
    ) -> Result<Self, SettingsError> {
        let is_plain =
            |url: Url| ["http", "https"].contains(&url.scheme()) && !url.authority().contains('@');
        if !Url::parse(url).is_ok_and(is_plain) {
            return Err(SettingsError::Url);
        }
        let endpoint = Endpoint {
            url: url.into(),
            signer: settings.sigv4.as_ref().map(Signer::new).transpose()?,
            settings,
            configure: Box::new(configure),
            loaded: Mutex::default(),
        };
        endpoint.load()?;
        Ok(endpoint)
    }

    /// Sends a request once. Without a response, the error is [`Outcome::Unavailable`].
    pub async fn send(&self, mut request: Request<'_>) -> Result<Response, Outcome> {
        let loaded = self.load().map_err(|error| {
            lacks_credentials("a secret or a certificate cannot be read", error.to_string())
        })?;
        let mut built = self.build(&loaded, &mut request).map_err(unreachable_server)?;
        if let Some(signer) = &self.signer {
            let signed = signer.sign(&mut built, &request.body).await;
            signed.map_err(|detail| lacks_credentials("there are no AWS credentials", detail))?;
        }
        let in_headers = SECRET_HEADERS.into_iter().filter_map(|name| {
            Some(built.headers().get(name)?.to_str().ok()?.rsplit(' ').next()?.to_owned())
        });
        let secrets = in_headers.chain(loaded.secrets.iter().cloned()).collect();
        let max_bytes = request.max_response_bytes;
        let read = move |response| Response::read(response, max_bytes);
        let response = loaded.client.execute(built).and_then(read).await;
        if response.as_ref().is_err_and(reqwest::Error::is_timeout) {
            self.discard(&loaded.client);
        }
        Ok(Response { secrets, ..response.map_err(unreachable_server)? })
    }

    /// Makes later requests open new connections. A connection of HTTP/2 outlives a request that
    /// has timed out, although it may be dead. The requests that use it now are not interrupted.
    fn discard(&self, client: &Arc<Client>) {
        self.loaded.lock().take_if(|latest| Arc::ptr_eq(&latest.client, client));
    }

    fn build(&self, loaded: &Loaded, request: &mut Request) -> reqwest::Result<reqwest::Request> {
        let body_bytes: usize = request.body.iter().map(Bytes::len).sum();
        let upload_time = Duration::from_secs((body_bytes / SLOWEST_BYTES_PER_SECOND) as u64);
        let url = request.url.unwrap_or(&self.url);
        let base = if request.path.is_empty() { url } else { url.trim_end_matches('/') };
        let mut builder = loaded
            .client
            .request(request.method.clone(), format!("{base}{}", request.path))
            .query(request.query)
            .timeout(self.settings.timeout + upload_time)
            .body(request_body(request.body.clone(), request.may_send.take()));
        for (name, value) in request.headers {
            builder = builder.header(*name, *value);
        }
        let with_tenant = |text: &str| text.replace(Tenant::PLACEHOLDER, request.tenant);
        for (name, value) in &loaded.headers {
            builder = builder.header(name, with_tenant(value));
        }
        if let Some((username, password)) = &loaded.basic_auth {
            builder = builder.basic_auth(with_tenant(username), Some(password));
        }
        let mut built = builder.build()?;
        // A signature has a space as %20, and servers differ in whether they read + as one.
        if let Some(query) = built.url().query().map(|query| query.replace('+', "%20")) {
            built.url_mut().set_query(Some(&query));
        }
        Ok(built)
    }

    /// Reads the files again if it is time. The client, and with it the connections, are kept
    /// unless the proxy or a file for TLS has changed, or a request has timed out.
    fn load(&self) -> Result<Arc<Loaded>, SettingsError> {
        let mut latest = self.loaded.lock();
        if let Some(loaded) = &*latest
            && loaded.at.elapsed() < READ_EVERY
        {
            return Ok(loaded.clone());
        }
        let mut secrets = Vec::new();
        let mut fill_in = |text: &str| fill_in_and_note(text, &mut secrets);
        let mut headers = Vec::new();
        for (name, value) in &self.settings.headers {
            let value = fill_in(value)?;
            match (HeaderName::try_from(name), HeaderValue::try_from(&value)) {
                (Ok(name), Ok(_)) => headers.push((name, value)),
                _ => return Err(SettingsError::Header(name.clone())),
            }
        }
        let basic_auth = match &self.settings.basic_auth {
            Some(basic) => Some((fill_in(&basic.username)?, fill_in(&basic.password)?)),
            None => None,
        };
        let proxy = fill_in(&self.settings.proxy_url)?;
        let ClientTls { ca_file, cert_file, key_file } = &self.settings.tls;
        let tls_files = [ca_file, cert_file, key_file].map(|file| std::fs::read(file).ok());
        let client = match &*latest {
            Some(old) if old.proxy == proxy && old.tls_files == tls_files => old.client.clone(),
            _ => Arc::new(self.new_client(&proxy)?),
        };
        let at = Instant::now();
        let loaded = Loaded { at, headers, basic_auth, secrets, proxy, tls_files, client };
        Ok(latest.insert(Arc::new(loaded)).clone())
    }

    fn new_client(&self, proxy: &str) -> Result<Client, SettingsError> {
        let mut builder = (self.configure)(builder(&self.url, &self.settings.tls)?);
        if !proxy.is_empty() {
            builder = builder.proxy(Proxy::all(proxy).map_err(|_| SettingsError::Proxy)?);
        }
        builder.build().map_err(|error| SettingsError::Client(root_cause(error)))
    }
}

impl Default for Request<'_> {
    /// A POST to the endpoint's URL itself, whose response is needed only for its errors.
    fn default() -> Self {
        Request {
            method: Method::POST,
            url: None,
            path: "",
            query: &[],
            headers: &[],
            tenant: "",
            body: Vec::new(),
            may_send: None,
            max_response_bytes: 16 << 10,
        }
    }
}

fn request_body(mut parts: Vec<Bytes>, may_send: Option<BoxFuture<'static, bool>>) -> Body {
    let Some(may_send) = may_send else {
        if parts.len() <= 1 {
            return parts.pop().unwrap_or_default().into();
        }
        return Body::wrap_stream(stream::iter(parts.into_iter().map(Ok::<Bytes, Infallible>)));
    };
    let frames = stream::iter(parts.into_iter().map(Ok::<Bytes, &'static str>));
    let permitted =
        async move { if may_send.await { Ok(frames) } else { Err("it was withdrawn") } };
    Body::wrap_stream(permitted.try_flatten_stream())
}

fn unreachable_server(error: reqwest::Error) -> Outcome {
    Outcome::unavailable(Cause::Connection, describe(error) + "; check its URL, protocol and proxy")
}

fn lacks_credentials(reason: &str, detail: String) -> Outcome {
    let reason = format!("{reason}, and the log says why");
    Outcome::Unavailable { cause: Cause::Credential, reason, detail, retry_after: None }
}

#[cfg(test)]
#[path = "endpoint_test.rs"]
mod tests;
