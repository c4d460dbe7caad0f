//! The requests to the OpenID provider. None is made before the first user signs in, so a core
//! starts while the provider is down.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{Method, Request as HttpRequest, header};
use futures::future::BoxFuture;
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
    BasicTokenType,
};
use oauth2::{
    AccessToken, AsyncHttpClient, AuthType, AuthUrl, ClientId, ClientSecret,
    DeviceAuthorizationUrl, EndpointMaybeSet, EndpointNotSet, EndpointSet, ErrorResponse,
    ExtraTokenFields, HttpResponse, RedirectUrl, RequestTokenError, StandardRevocableToken,
    StandardTokenResponse, TokenUrl,
};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tracing::warn;
use tributary_http_client::{Endpoint, Request, SettingsError, fill_in, is_https};
use tributary_runtime::Outcome;
use tributary_time::Timestamp;

use crate::error::{Result, SignInError};
use crate::options::Options;
use crate::token::{Claims, SigningKeys, parse_header};

/// How long the provider's discovery document and keys are cached. So a key that the provider has
/// removed is accepted for at most this long, while the provider responds.
const DISCOVER_EVERY: Duration = Duration::from_secs(300);
/// The minimum interval between two fetches of the provider's discovery document and keys. A token
/// with an unknown key causes a fetch, so this keeps such tokens from flooding the provider.
const MIN_DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: usize = 1 << 20;

pub(crate) type Tokens = StandardTokenResponse<IdToken, BasicTokenType>;
type Client = oauth2::Client<
    BasicErrorResponse,
    Tokens,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    EndpointSet,
    EndpointMaybeSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointSet,
>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct IdToken {
    pub(crate) id_token: Option<String>,
}

impl ExtraTokenFields for IdToken {}

pub(crate) struct Provider {
    options: Options,
    /// The client for the issuer, which also serves the URLs of the discovery document.
    endpoint: Endpoint,
    discovered: Mutex<Result<Arc<Discovered>>>,
    /// The lock that is held during a discovery. It guards the time at which the last one ended.
    attempt: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

struct Discovered {
    at: Instant,
    document: Document,
    keys: SigningKeys,
}

#[derive(Deserialize)]
struct Document {
    issuer: String,
    jwks_uri: String,
    authorization_endpoint: AuthUrl,
    token_endpoint: TokenUrl,
    device_authorization_endpoint: Option<DeviceAuthorizationUrl>,
    userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

impl Provider {
    pub(crate) fn new(options: Options) -> std::result::Result<Self, SettingsError> {
        fill_in(&options.client_secret)?;
        let endpoint = Endpoint::new(&options.issuer, options.endpoint.clone())?;
        let discovered =
            Mutex::new(Err(SignInError::unavailable("the provider has not responded yet")));
        Ok(Provider { options, endpoint, discovered, attempt: Default::default() })
    }

    pub(crate) async fn client(self: &Arc<Self>) -> Result<Client> {
        let Options { client_id, client_secret, external_url, .. } = &self.options;
        let document = &self.discover(|_| true).await?.document;
        let redirect = RedirectUrl::new(format!("{external_url}/auth/callback"));
        let methods = document.token_endpoint_auth_methods_supported.as_ref();
        let has_basic = methods
            .is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic"));
        let client = oauth2::Client::new(ClientId::new(client_id.clone()))
            .set_auth_uri(document.authorization_endpoint.clone())
            .set_token_uri(document.token_endpoint.clone())
            .set_device_authorization_url_option(document.device_authorization_endpoint.clone())
            .set_redirect_uri(redirect.map_err(SignInError::unavailable)?)
            .set_auth_type(if has_basic { AuthType::BasicAuth } else { AuthType::RequestBody });
        let secret = fill_in(client_secret).map_err(SignInError::unavailable)?;
        Ok(if secret.is_empty() {
            client
        } else {
            client.set_client_secret(ClientSecret::new(secret))
        })
    }

    pub(crate) async fn verify(
        self: &Arc<Self>,
        token: &str,
        audiences: &[String],
        now: Timestamp,
    ) -> Result<Claims> {
        let header = parse_header(token);
        let has_key =
            |keys: &SigningKeys| header.as_ref().is_none_or(|header| keys.find(header).is_some());
        self.discover(has_key).await?.keys.verify(token, audiences, &self.options, now)
    }

    /// Requests a user's claims from the provider's UserInfo endpoint. Returns `None` if it has no
    /// such endpoint.
    pub(crate) async fn user_info(self: &Arc<Self>, token: &AccessToken) -> Result<Option<Claims>> {
        let discovered = self.discover(|_| true).await?;
        let Some(url) = &discovered.document.userinfo_endpoint else { return Ok(None) };
        Ok(Some(Claims(self.get(url, Some(token)).await?)))
    }

    /// Returns the provider's discovery document and keys. It fetches them again if the cached ones
    /// are old, or if `suffices` rejects their keys. While the provider is down, those of the last
    /// discovery stay in use.
    async fn discover(
        self: &Arc<Self>,
        suffices: impl Fn(&SigningKeys) -> bool,
    ) -> Result<Arc<Discovered>> {
        let known = self.discovered.lock().clone().ok().filter(|known| suffices(&known.keys));
        let is_under_way = self.attempt.try_lock().is_err();
        if let Some(known) = known
            && (known.at.elapsed() < DISCOVER_EVERY || is_under_way)
        {
            return Ok(known);
        }
        let mut attempt = self.attempt.clone().lock_owned().await;
        if attempt.is_none_or(|at| at.elapsed() >= MIN_DISCOVERY_INTERVAL) {
            let provider = self.clone();
            // It has a task of its own, or clients could cancel each one by disconnecting.
            let discovery = tokio::spawn(async move {
                let new = provider.read_documents().await.inspect_err(|error| warn!("{error}"));
                *attempt = Some(Instant::now());
                let mut discovered = provider.discovered.lock();
                if new.is_ok() || discovered.is_err() {
                    *discovered = new;
                }
            });
            discovery.await.map_err(SignInError::unavailable)?;
        }
        self.discovered.lock().clone()
    }

    async fn read_documents(&self) -> Result<Arc<Discovered>> {
        let issuer = &self.options.issuer;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let document: Document = self.get(&url, None).await?;
        if document.issuer != *issuer {
            let problem = format!("oidc.issuer has to be {:.200}, as {url} says", document.issuer);
            return Err(SignInError::Unavailable(problem));
        }
        let keys = SigningKeys::new(&self.get(&document.jwks_uri, None).await?);
        Ok(Arc::new(Discovered { at: Instant::now(), document, keys }))
    }

    async fn get<T: DeserializeOwned>(&self, url: &str, token: Option<&AccessToken>) -> Result<T> {
        let mut request = HttpRequest::builder().method(Method::GET).uri(url);
        if let Some(token) = token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {}", token.secret()));
        }
        let response =
            self.call(request.body(Vec::new()).map_err(SignInError::unavailable)?).await?;
        let status = response.status();
        if status.is_success()
            && let Ok(parsed) = serde_json::from_slice(response.body())
        {
            return Ok(parsed);
        }
        Err(SignInError::Unavailable(format!("{url} answers {status} without the expected JSON")))
    }
}

impl<'a> AsyncHttpClient<'a> for Provider {
    type Error = SignInError;
    type Future = BoxFuture<'a, Result<HttpResponse>>;

    fn call(&'a self, request: HttpRequest<Vec<u8>>) -> Self::Future {
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let url = &head.uri.to_string();
            let failed = |reason: &str| SignInError::Unavailable(format!("{url}: {reason}"));
            if is_https(&self.options.issuer) && !is_https(url) {
                return Err(failed("it lacks TLS"));
            }
            let headers: Vec<_> = head
                .headers
                .iter()
                .filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)))
                .collect();
            let request = Request {
                method: head.method,
                url: Some(url),
                headers: &headers,
                body: vec![body.into()],
                max_response_bytes: MAX_RESPONSE_BYTES,
                ..Request::default()
            };
            let sent = self.endpoint.send(request).await.map_err(|outcome| match outcome {
                Outcome::Unavailable { reason, .. } => failed(&reason),
                _ => failed("it does not respond"),
            })?;
            if sent.status.is_server_error() {
                return Err(failed(&format!("it answers {}", sent.status)));
            }
            let mut response = HttpResponse::new(sent.body.into());
            *response.status_mut() = sent.status;
            *response.headers_mut() = sent.headers;
            Ok(response)
        })
    }
}

impl<T: ErrorResponse> From<RequestTokenError<SignInError, T>> for SignInError {
    fn from(error: RequestTokenError<SignInError, T>) -> Self {
        match error {
            RequestTokenError::Request(error) => error,
            RequestTokenError::ServerResponse(reason) => {
                // The description after the code may quote the client's secret.
                let reason = reason.to_string();
                let code = reason.split([':', ' ']).next().unwrap_or_default();
                SignInError::Refused(format!("the provider refuses: {code:.40}"))
            }
            _ => SignInError::unavailable("the response of the provider cannot be read"),
        }
    }
}
