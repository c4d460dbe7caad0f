//! Begins, checks, refreshes and ends the sessions of users.

use std::slice;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use async_trait::async_trait;
use axum::http::HeaderMap;
use oauth2::{
    AuthorizationCode, CsrfToken, PkceCodeChallenge, Scope, StandardDeviceAuthorizationResponse,
    TokenResponse,
};
use tokio::sync::mpsc;
use tracing::info;
use tributary_access::{Cipher, Denied, Principal, key_in, new_secret};
use tributary_http::Authenticator;
use tributary_http_client::SettingsError;
use tributary_identity::NodeIdentity;
use tributary_metadata::MetadataCommand;
use tributary_raft::{AuditScope, Cluster};
use tributary_runtime::{Budget, NamedBudget, Permit};
use tributary_time::{Millis, Timestamp};

use crate::cookies::Cookies;
use crate::error::{Result, SignInError};
use crate::options::Options;
use crate::provider::{Provider, Tokens};
use crate::session::{CodeFlow, Sealed, Session, User};
use crate::token::parse_header;

/// The most sign-ins that may wait for the provider at a time. Refreshes have as many slots of
/// their own, which unauthenticated clients cannot take.
const SLOTS: usize = 32;
/// The maximum size of a sealed session in bytes, since browsers drop a larger cookie. A session
/// that exceeds it loses its refresh token.
const MAX_SESSION_BYTES: usize = 4000;
const ENDED: &str = "the session has ended: sign in again";

pub struct SignIn {
    pub(crate) options: Options,
    pub(crate) cluster: Cluster,
    identity: Arc<NodeIdentity>,
    provider: Arc<Provider>,
    sign_ins: Budget,
    refreshes: Budget,
    /// Whether this core has had the latest cluster metadata since its start.
    has_caught_up: AtomicBool,
}

pub struct SignedIn {
    pub session: String,
    pub name: String,
    /// The time for which the session gives access without a refresh.
    pub valid: Millis,
}

/// A sign-in of `ctl`, which the user confirms in a browser.
pub struct DeviceFlow {
    pub flow: String,
    pub url: String,
    pub user_code: String,
    pub interval: Duration,
    pub timeout: Duration,
}

pub enum DevicePoll {
    Done(SignedIn),
    /// The user has not confirmed yet. The client has to poll again, and to lengthen its interval
    /// by this time.
    Pending(Duration),
}

#[async_trait]
impl Authenticator for SignIn {
    async fn authenticate(
        &self,
        headers: &HeaderMap,
    ) -> std::result::Result<Option<Principal>, Denied> {
        let options = &self.options;
        let Some(sent) = key_in(headers) else {
            let Some(cookie) = Cookies(options).session(headers) else { return Ok(None) };
            return Ok(Some(self.check(cookie).await?.principal(options)));
        };
        let sent = String::from_utf8_lossy(&sent);
        if sent.starts_with(Session::PREFIX) {
            return Ok(Some(self.check(&sent).await?.principal(options)));
        }
        // Grafana also forwards the ID token, which helps where the access token is opaque.
        let id_token = headers.get("x-id-token").and_then(|value| value.to_str().ok());
        let mut outcome = Ok(None);
        for token in [&*sent, id_token.unwrap_or_default()] {
            if !matches!(outcome, Ok(Some(_))) && parse_header(token).is_some() {
                outcome = self.principal_for_token(token).await.map(Some);
            }
        }
        Ok(outcome?)
    }
}

impl SignIn {
    /// Sets up single sign-on, without contacting the provider. Fails if a secret or a certificate
    /// cannot be read.
    pub fn new(
        options: Options,
        cluster: Cluster,
        identity: Arc<NodeIdentity>,
    ) -> std::result::Result<Self, SettingsError> {
        let provider = Arc::new(Provider::new(options.clone())?);
        let [sign_ins, refreshes] = [SLOTS; 2].map(Budget::new);
        let has_caught_up = AtomicBool::new(false);
        Ok(SignIn { options, cluster, identity, provider, sign_ins, refreshes, has_caught_up })
    }

    pub fn budgets(&self) -> Vec<NamedBudget> {
        vec![self.sign_ins.named("sign_ins"), self.refreshes.named("session_refreshes")]
    }

    /// Begins a sign-in of the web UI. Returns the provider's URL to which the browser goes, and
    /// the state that the browser has to keep meanwhile.
    pub(crate) async fn begin_code_flow(&self, return_to: String) -> Result<(String, CodeFlow)> {
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let nonce = new_secret();
        let client = self.provider.client().await?;
        let request = client.authorize_url(CsrfToken::new_random).add_scopes(self.scopes());
        let (url, state) =
            request.set_pkce_challenge(challenge).add_extra_param("nonce", &nonce).url();
        let began = self.cluster.now();
        Ok((url.into(), CodeFlow { state: state.into_secret(), nonce, verifier, return_to, began }))
    }

    pub(crate) async fn finish_code_flow(&self, flow: CodeFlow, code: String) -> Result<SignedIn> {
        let _slot = slot(&self.sign_ins)?;
        let client = self.provider.client().await?;
        let request = client.exchange_code(AuthorizationCode::new(code));
        let tokens =
            request.set_pkce_verifier(flow.verifier).request_async(&*self.provider).await?;
        self.create_session(tokens, Some(&flow.nonce), None).await
    }

    pub async fn begin_device_flow(&self) -> Result<DeviceFlow> {
        let _slot = slot(&self.sign_ins)?;
        let client = self.provider.client().await?;
        let request = client.exchange_device_code();
        let request =
            request.map_err(|_| SignInError::refused("the provider has no device flow"))?;
        let flow: StandardDeviceAuthorizationResponse =
            request.add_scopes(self.scopes()).request_async(&*self.provider).await?;
        let with_code = flow.verification_uri_complete().map(|url| url.secret().clone());
        Ok(DeviceFlow {
            flow: flow.seal(&self.cipher()),
            url: with_code.unwrap_or_else(|| flow.verification_uri().to_string()),
            user_code: flow.user_code().secret().clone(),
            interval: flow.interval(),
            timeout: flow.expires_in(),
        })
    }

    /// Asks the provider once whether the user has confirmed a device flow. The client does the
    /// waiting, so that it holds no slot meanwhile.
    pub async fn poll_device_flow(&self, sealed: &str) -> Result<DevicePoll> {
        let flow = StandardDeviceAuthorizationResponse::open(sealed, &self.cipher());
        let flow = flow.ok_or_else(|| SignInError::refused(ENDED))?;
        let _slot = slot(&self.sign_ins)?;
        let client = self.provider.client().await?;
        let (wait, mut waits) = mpsc::unbounded_channel::<Duration>();
        let sleep = move |interval| {
            let _ = wait.send(interval);
            std::future::pending()
        };
        let polls =
            client.exchange_device_access_token(&flow).request_async(&*self.provider, sleep, None);
        tokio::select! {
            tokens = polls => self.create_session(tokens?, None, None).await.map(DevicePoll::Done),
            Some(next) = waits.recv() => Ok(DevicePoll::Pending(next.saturating_sub(flow.interval()))),
        }
    }

    /// Extends a session, and asks the provider for the user's current groups.
    pub async fn refresh(&self, sealed: &str) -> Result<SignedIn> {
        let session = self.open(sealed)?;
        let token = session.refresh_token.clone().ok_or_else(|| SignInError::refused(ENDED))?;
        let _slot = slot(&self.refreshes)?;
        // A core that lags would extend a session whose user has signed out.
        self.catch_up().await?;
        let client = self.provider.client().await?;
        let tokens = client.exchange_refresh_token(&token).request_async(&*self.provider).await?;
        let refreshed = self.create_session(tokens, None, Some(session)).await?;
        // A sign-out or a rotation of the CA may have ended the session meanwhile.
        self.open(sealed)?;
        Ok(refreshed)
    }

    /// Ends all sessions of a user, and so also the copies of this one.
    pub async fn sign_out(&self, sealed: &str) -> Result<()> {
        let Ok(session) = self.open(sealed) else { return Ok(()) };
        let now = self.cluster.now().max(session.began);
        let command = MetadataCommand::SignOut { user: session.user.id(), now };
        self.cluster.change(command).await.map_err(SignInError::unavailable)?;
        self.log("user.sign_out", &session.user);
        Ok(())
    }

    /// Decrypts a session that has not ended. It may still need a refresh.
    pub(crate) async fn check(&self, sealed: &str) -> Result<Session> {
        let session = self.open(sealed)?;
        if self.has_caught_up.load(Relaxed) {
            return Ok(session);
        }
        // The session may have ended while this core was down.
        self.catch_up().await?;
        self.open(sealed)
    }

    async fn catch_up(&self) -> Result<()> {
        self.cluster.latest_metadata().await.map_err(SignInError::unavailable)?;
        self.has_caught_up.store(true, Relaxed);
        Ok(())
    }

    /// Decrypts a session, and fails if it has ended. Unlike [`Self::check`], it relies on the
    /// sign-outs that this core already knows.
    pub(crate) fn open(&self, sealed: &str) -> Result<Session> {
        let lasts = |session: &Session| {
            self.cluster.now() < session.ends(&self.options)
                && session.began > self.cluster.metadata().sign_outs.last(session.user.id())
        };
        Session::open(sealed, &self.cipher())
            .filter(lasts)
            .ok_or_else(|| SignInError::refused(ENDED))
    }

    /// Returns the cipher that seals sessions. It is derived from the CA's private key, which all
    /// cores have, and no edge.
    ///
    /// The CA's fingerprint is an input too, since a core hears of a rotation before it gets the
    /// new key. A new generation of the cluster ends all sessions, since it can lack the last
    /// sign-outs.
    pub(crate) fn cipher(&self) -> Cipher {
        let Options { issuer, client_id, .. } = &self.options;
        let membership = self.cluster.membership();
        let generation = membership.generation;
        let ca = membership.trusted_cas.map(|cas| cas.current.to_string()).unwrap_or_default();
        let key = &self.identity.issuer().key;
        Cipher::new(&format!("sessions {issuer} {client_id} {generation} {ca} {key}"))
    }

    fn log(&self, action: &str, user: &User) {
        let actor = user.principal(&self.options, Timestamp::EPOCH).name;
        info!(actor, address = AuditScope::current_address(), action, "audit");
    }

    async fn principal_for_token(&self, token: &str) -> Result<Principal> {
        let options = &self.options;
        if options.audiences.is_empty() {
            return Err(SignInError::refused(
                "the API accepts no tokens, since oidc.audiences is empty",
            ));
        }
        let claims = self.provider.verify(token, &options.audiences, self.cluster.now()).await?;
        Ok(claims.user(options)?.principal(options, claims.expires(options)))
    }

    /// Makes a session from the provider's token response. Only the response to a refresh may lack
    /// an ID token.
    async fn create_session(
        &self,
        tokens: Tokens,
        nonce: Option<&str>,
        earlier: Option<Session>,
    ) -> Result<SignedIn> {
        let options = &self.options;
        let checked = self.cluster.now();
        let mismatch =
            || SignInError::refused("the provider has sent no ID token for this sign-in");
        let mut subject = earlier.as_ref().map(|session| session.user.subject.clone());
        let mut claims = None;
        if let Some(token) = &tokens.extra_fields().id_token {
            let client = &options.client_id;
            let id = self.provider.verify(token, slice::from_ref(client), checked).await?;
            if nonce.is_some_and(|nonce| id.text("nonce") != nonce)
                || !["", client].contains(&id.text("azp"))
            {
                return Err(mismatch());
            }
            subject.get_or_insert_with(|| id.text("sub").into());
            claims = Some(id);
        }
        if claims.as_ref().is_none_or(|claims| claims.groups(options).is_none()) {
            claims = self.provider.user_info(tokens.access_token()).await?.or(claims);
        }
        let claims = claims.filter(|claims| Some(claims.text("sub")) == subject.as_deref());
        let user = claims.ok_or_else(mismatch)?.user(options)?;
        let (began, earlier_token) = match earlier {
            Some(earlier) => (earlier.began, earlier.refresh_token),
            None => {
                self.log("user.sign_in", &user);
                // The core at which the user has just signed out may have a clock that is ahead.
                (checked.max(self.cluster.metadata().sign_outs.last(user.id()) + Millis::ONE), None)
            }
        };
        let refresh_token = tokens.refresh_token().cloned().or(earlier_token);
        Ok(self.seal(Session { user, began, checked, refresh_token }))
    }

    fn seal(&self, session: Session) -> SignedIn {
        let sealed = session.seal(&self.cipher());
        if sealed.len() > MAX_SESSION_BYTES && session.refresh_token.is_some() {
            return self.seal(Session { refresh_token: None, ..session });
        }
        let valid = session.principal(&self.options).expires - session.checked;
        SignedIn { session: sealed, name: session.user.name, valid }
    }

    fn scopes(&self) -> Vec<Scope> {
        self.options.scopes.iter().cloned().map(Scope::new).collect()
    }
}

fn slot(slots: &Budget) -> Result<Permit> {
    slots
        .try_acquire(1)
        .ok_or_else(|| SignInError::unavailable("too many requests wait for the provider"))
}
