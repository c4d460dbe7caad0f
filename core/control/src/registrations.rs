//! How nodes join and renew their certificates. Anyone can call this service, so it trusts only
//! tokens and signatures.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use tributary_access::stored::Field;
use tributary_access::{Fingerprint, new_key};
use tributary_admin_proto::{
    JoinRequest, NodeCredentials, RecoverKeyRequest, RegistryChanged, RenewRequest,
};
use tributary_identity::issue_credentials;
use tributary_metadata::{Applicant, JoinRejection, MetadataCommand, Rejection, Token, TokenFault};
use tributary_model::EdgeScope;
use tributary_proto::node::KeyProof;
use tributary_raft::Cluster;
use tributary_time::Millis;
use tributary_tls::pki::{NodeKey, PeerName, PublicKey, TrustedCas, certificate_fingerprint};

use crate::api_keys::ApiKeys;
use crate::ca_rotation::CaRotation;
use crate::edges::EdgeRegistry;
use crate::error::ControlError;
use crate::status::ClusterStatus;
use crate::tokens::{check_location_and_hosts, read_scope, with_scope};

/// The longest name that a node may ask for. It leaves space for the suffix that makes the name
/// unique.
const MAX_WANTED_NAME_BYTES: usize = 54;
/// The minimum interval between two catch-ups with the cluster metadata. Each costs a Raft entry,
/// and callers without a known token or key can cause them.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);
/// The lifetime of the token for a node that its platform has vouched for.
const VOUCHED_TOKEN: Millis = Millis::MINUTE;
const REMOVED: ControlError = ControlError::Refused(Rejection::Join(JoinRejection::Removed));

pub struct Registrations {
    cluster: Cluster,
    status: ClusterStatus,
    ca: Arc<CaRotation>,
    /// When the latest successful catch-up with the cluster metadata began.
    caught_up: Mutex<Option<Instant>>,
}

impl Registrations {
    pub(crate) fn new(cluster: Cluster, status: ClusterStatus, ca: Arc<CaRotation>) -> Self {
        Registrations { cluster, status, ca, caught_up: Mutex::default() }
    }

    /// Registers a node that has a valid token. A node that is registered already gets its
    /// credentials again, but a core only while the cluster knows its token.
    pub async fn join(&self, request: JoinRequest) -> Result<NodeCredentials, ControlError> {
        let JoinRequest { proof, secret, is_core, wanted_name, region, hosts } = request;
        let key = PublicKey::proven(&proof.unwrap_or_default(), "Join", &secret)?;
        if wanted_name.len() > MAX_WANTED_NAME_BYTES || PeerName::check_short(&wanted_name).is_err()
        {
            return Err(ControlError::Invalid(format!(
                "a node's name has 1 to {MAX_WANTED_NAME_BYTES} of a-z, 0-9 and -"
            )));
        }
        let token = Fingerprint::digest(secret);
        let now = self.cluster.now();
        self.enter(Applicant {
            token,
            key: key.fingerprint().to_string(),
            is_core,
            wanted_name,
            now,
            region,
            hosts,
        })
        .await?;
        self.credentials(&key, is_core).await
    }

    /// Registers a node for which its platform has vouched, as Kubernetes does for a pod. The
    /// platform runs only one node of a name at a time, so an earlier one has lost its data folder,
    /// and is replaced.
    pub async fn join_vouched(
        &self,
        request: JoinRequest,
        name: PeerName,
        location: String,
        hosts: Vec<String>,
        scope: Option<EdgeScope>,
    ) -> Result<NodeCredentials, ControlError> {
        let key = PublicKey::proven(&request.proof.unwrap_or_default(), "Join", &request.secret)?;
        let is_core = name.is_core();
        let wanted_name = name.short().to_owned();
        PeerName::check_short(&wanted_name).map_err(ControlError::invalid)?;
        let state = self.cluster.latest_metadata().await?;
        let now = self.cluster.now();
        if state.registrations.for_key(&key.fingerprint().to_string()).is_some() {
            return self.credentials(&key, is_core).await;
        }
        if state.edges.values().any(|edge| edge.name == name && edge.is_awaited()) {
            warn!(%name, "an edge that had not signed off is back with an empty data folder: the counts that it had not sent are lost");
            let edges = EdgeRegistry::new(self.cluster.clone(), self.status.clone());
            edges.remove(&name.to_string(), true).await?;
        }
        info!(%name, "a node is joining the cluster");
        let fingerprint = Fingerprint::digest(new_key());
        let token = Token {
            is_for_cores: is_core,
            name: Some(wanted_name.clone()),
            location,
            hosts,
            uses_left: 1,
            expires: now + VOUCHED_TOKEN,
            scope: scope.map(|scope| read_scope(&self.cluster, scope.to_field())).transpose()?,
        };
        let token = with_scope(&self.cluster, token);
        let key_text = key.fingerprint().to_string();
        let applicant = Applicant {
            token: fingerprint,
            key: key_text,
            is_core,
            wanted_name,
            now,
            region: String::new(),
            hosts: Vec::new(),
        };
        self.cluster.change(MetadataCommand::CreateToken { fingerprint, token, now }).await?;
        self.cluster.change(MetadataCommand::Join(applicant)).await?;
        self.cluster.change(MetadataCommand::RevokeToken { fingerprint }).await?;
        self.credentials(&key, is_core).await
    }

    /// Issues new certificates for an edge.
    pub async fn renew(&self, request: RenewRequest) -> Result<NodeCredentials, ControlError> {
        let key = PublicKey::proven(&request.proof.unwrap_or_default(), "Renew", "")?;
        if self.name_of(&key).await?.is_core() {
            return Err(REMOVED);
        }
        let saved = TrustedCas::parse(&request.saved_cas);
        if saved != Some(self.ca.identity()?.trusted_cas()) {
            self.catch_up().await?;
        }
        self.ca.before_renewal(key.fingerprint(), saved).await?;
        self.credentials(&key, false).await
    }

    /// Replaces the operator key, for a caller that has the private key of a core. A core's key
    /// outlasts a rotation of the CA, so after one the caller also needs the private key of the new
    /// CA.
    pub async fn recover_key(
        &self,
        request: RecoverKeyRequest,
    ) -> Result<RegistryChanged, ControlError> {
        let RecoverKeyRequest { proof, sha256, ca_proof } = request;
        let key = PublicKey::proven(&proof.unwrap_or_default(), "RecoverKey", &sha256)?
            .fingerprint()
            .to_string();
        let membership = self.cluster.membership();
        let core =
            membership.staying().find(|(_, core)| core.key == key && !membership.has_revoked(&key));
        let (_, core) = core.ok_or(ControlError::NotACore)?;
        if let Some(cas) = membership.trusted_cas {
            let ca = self.ca.identity()?.find_ca(cas.current).ok_or(ControlError::NotACore)?;
            let signer = PublicKey::proven(&ca_proof.unwrap_or_default(), "RecoverKey", &sha256)?;
            if signer.fingerprint() != NodeKey::from_pem(&ca.key)?.public().fingerprint() {
                return Err(ControlError::NotACore);
            }
        }
        warn!(
            core = core.name,
            "the operator key was replaced by a request signed with a core's private key"
        );
        let fingerprint = Fingerprint::try_from(sha256).map_err(ControlError::invalid)?;
        let api_keys = ApiKeys { cluster: self.cluster.clone(), status: self.status.clone() };
        api_keys.put_operator_key(fingerprint).await
    }

    /// The name of the registered node that has signed a call of `method` with this argument.
    pub async fn caller(
        &self,
        proof: Option<KeyProof>,
        method: &str,
        argument: &str,
    ) -> Result<PeerName, ControlError> {
        self.name_of(&PublicKey::proven(&proof.unwrap_or_default(), method, argument)?).await
    }

    /// The name of the registered node that has this public key.
    async fn name_of(&self, key: &PublicKey) -> Result<PeerName, ControlError> {
        let key = key.fingerprint().to_string();
        let find =
            || self.cluster.metadata().registrations.for_key(&key).map(|(name, _)| name.clone());
        if find().is_none() {
            self.catch_up().await?;
        }
        find().ok_or(REMOVED)
    }

    /// Registers a joining node in the cluster metadata, unless it is already there.
    async fn enter(&self, applicant: Applicant) -> Result<(), ControlError> {
        if !self.cluster.metadata().registrations.tokens.contains_key(&applicant.token) {
            self.catch_up().await?;
        }
        let registrations = self.cluster.metadata().registrations.clone();
        if registrations.for_key(&applicant.key).is_some() {
            // A copy of a core's identity has no token, and a rotation of the CA revokes all
            // tokens.
            let token = registrations.tokens.get(&applicant.token);
            if applicant.is_core && !token.is_some_and(|token| token.is_for_cores) {
                let unknown = JoinRejection::Token { fault: TokenFault::Unknown, is_core: true };
                return Err(Rejection::Join(unknown).into());
            }
            return Ok(());
        }
        let (name, token) = registrations.admit(&applicant).map_err(Rejection::Join)?;
        if token.is_for_any_region() {
            self.check_choices(&applicant).map_err(ControlError::Invalid)?;
        }
        if registrations.nodes.contains_key(&name) && self.status.is_connected(&name).await {
            return Err(ControlError::NameConnected(name));
        }
        info!(%name, "a node is joining the cluster");
        Ok(self.cluster.change(MetadataCommand::Join(applicant)).await?)
    }

    /// Checks the region and the hosts that an edge has named itself. With a certificate for a
    /// core's host, it could pose as that core.
    fn check_choices(&self, Applicant { region, hosts, .. }: &Applicant) -> Result<(), String> {
        if region.is_empty() || region == Token::ANY_REGION {
            return Err(
                "the token is for any region, so name that of this edge with --region".into()
            );
        }
        check_location_and_hosts(region, hosts)?;
        let state = self.cluster.metadata();
        let cores = state.registrations.nodes.iter().filter(|(name, _)| name.is_core());
        let tokens = state.registrations.tokens.values().filter(|token| token.is_for_cores);
        let addresses = self.cluster.membership().addresses();
        let reserved: Vec<_> = cores
            .flat_map(|(_, core)| &core.hosts)
            .chain(tokens.flat_map(|token| &token.hosts))
            .map(String::as_str)
            .chain(addresses.iter().filter_map(|core| Some(core.admin.rsplit_once(':')?.0)))
            .map(canonical_host)
            .collect();
        let is_reserved = |host: &&String| {
            let host = canonical_host(host);
            host == "localhost" || reserved.contains(&host)
        };
        match hosts.iter().find(is_reserved) {
            Some(host) => Err(format!(
                "{host} is loopback or a host of a core, which a token for any region does not grant: leave it out, or create a token with this --host"
            )),
            None => Ok(()),
        }
    }

    /// Waits until this core has the latest cluster metadata, since a wrong rejection would stop
    /// the joining node. Unauthenticated clients can cause this, so all requests that wait share
    /// one Raft entry.
    async fn catch_up(&self) -> Result<(), ControlError> {
        let asked = Instant::now();
        let mut caught_up = self.caught_up.lock().await;
        if caught_up.is_none_or(|began| began < asked) {
            sleep(CATCH_UP_INTERVAL).await;
            let began = Instant::now();
            self.cluster.change(MetadataCommand::Barrier).await?;
            *caught_up = Some(began);
        }
        Ok(())
    }

    /// Issues certificates for a registered public key. Only a call of `Join` by a core gets the
    /// CA's private key.
    async fn credentials(
        &self,
        key: &PublicKey,
        is_core: bool,
    ) -> Result<NodeCredentials, ControlError> {
        let state = self.cluster.metadata();
        let membership = self.cluster.membership();
        let registered = state.registrations.for_key(&key.fingerprint().to_string());
        let Some((name, registration)) = registered.filter(|(name, _)| name.is_core() == is_core)
        else {
            return Err(REMOVED);
        };
        let ca = &self.ca.identity()?.issuer();
        if is_core && let Some(hash) = certificate_fingerprint(&ca.certificate) {
            self.ca.record_transfer(hash, name).await?;
        }
        let node = NodeCredentials {
            name: name.to_string(),
            location: registration.location.clone(),
            hosts: registration.hosts.clone(),
            labels: registration.scope.clone().unwrap_or_default().labels,
            ca_key: if is_core { ca.key.clone() } else { String::new() },
            cores: membership.addresses(),
            ..NodeCredentials::default()
        };
        let lifetime = membership.settings.certificate_lifetime.get();
        Ok(issue_credentials(ca, node, key, lifetime, self.cluster.now())?)
    }
}

/// The one spelling of a host name or an IP address. It is `localhost` for all addresses that lead
/// to the own machine.
fn canonical_host(host: &str) -> String {
    match host.trim_matches(['[', ']']).parse().map(|address: IpAddr| address.to_canonical()) {
        Ok(address) if address.is_loopback() || address.is_unspecified() => "localhost".into(),
        Ok(address) => address.to_string(),
        Err(_) => host.trim_end_matches('.').to_ascii_lowercase(),
    }
}
