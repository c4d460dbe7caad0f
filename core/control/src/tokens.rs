//! The tokens by which new nodes join.

use tributary_access::Fingerprint;
use tributary_access::stored::Field;
use tributary_admin_proto::{CreateTokenRequest, TokenInfo};
use tributary_identity::is_on_loopback;
use tributary_metadata::{MetadataCommand, Token};
use tributary_model::EdgeScope;
use tributary_proto::link::Levels;
use tributary_proto::node;
use tributary_raft::Cluster;
use tributary_time::Timestamp;
use tributary_tls::pki::{PeerName, check_host};

use crate::error::ControlError;

const MAX_LOCATION_BYTES: usize = 255;

pub struct Tokens {
    pub(crate) cluster: Cluster,
}

impl Tokens {
    pub fn list(&self) -> Vec<TokenInfo> {
        let state = self.cluster.metadata();
        let now = self.cluster.now();
        state
            .registrations
            .tokens
            .iter()
            .filter(|(_, token)| token.uses_left > 0 && token.expires > now)
            .map(|(fingerprint, token)| token_info(fingerprint, token))
            .collect()
    }

    /// Creates a join token. Returns the addresses of the cores' admin ports.
    pub async fn create(&self, request: CreateTokenRequest) -> Result<Vec<String>, ControlError> {
        let fingerprint = Fingerprint::try_from(request.sha256).map_err(ControlError::invalid)?;
        let mut info = request.token.unwrap_or_default();
        let scope = info.scope.take().map(|scope| read_scope(&self.cluster, scope)).transpose()?;
        let token = read_token(info, scope).map_err(ControlError::invalid)?;
        let token = with_scope(&self.cluster, token);
        let cores: Vec<_> =
            self.cluster.membership().addresses().into_iter().map(|core| core.admin).collect();
        if token.is_for_cores
            && token.hosts.is_empty()
            && !cores.iter().all(|core| is_on_loopback(core))
        {
            return Err(ControlError::invalid(
                "the other nodes have to reach the new core: give its host name or IP address with --host",
            ));
        }
        self.cluster
            .change(MetadataCommand::CreateToken { fingerprint, token, now: self.cluster.now() })
            .await?;
        Ok(cores)
    }

    /// Revokes all join tokens, including those that are used up, with which a core could still
    /// repeat its `Join`.
    pub async fn revoke_all(&self) -> Result<(), ControlError> {
        for &fingerprint in self.cluster.latest_metadata().await?.registrations.tokens.keys() {
            self.cluster.change(MetadataCommand::RevokeToken { fingerprint }).await?;
        }
        Ok(())
    }

    pub async fn revoke(&self, id: &str) -> Result<(), ControlError> {
        let found = self
            .cluster
            .latest_metadata()
            .await?
            .registrations
            .tokens
            .keys()
            .copied()
            .find(|known| Token::id(known) == id);
        let fingerprint = found.ok_or_else(|| ControlError::UnknownToken(id.into()))?;
        Ok(self.cluster.change(MetadataCommand::RevokeToken { fingerprint }).await?)
    }
}

fn token_info(fingerprint: &Fingerprint, token: &Token) -> TokenInfo {
    let Token { is_for_cores, name, location, hosts, uses_left, expires, scope } = token.clone();
    TokenInfo {
        id: Token::id(fingerprint),
        is_for_cores,
        name: name.unwrap_or_default(),
        location,
        hosts,
        uses_left,
        expires_ms: expires.as_ms(),
        scope: scope.to_field(),
    }
}

/// Checks a scope that an operator has given.
pub(crate) fn read_scope(
    cluster: &Cluster,
    scope: node::EdgeScope,
) -> Result<EdgeScope, ControlError> {
    if cluster.membership().level < Levels::SCOPES {
        return Err(ControlError::invalid(
            "release 0.1.0 does not know scopes: first run 'tributary ctl upgrade finish'",
        ));
    }
    let invalid = || ControlError::invalid("a tenant's name has 1 to 64 of a-z, 0-9, - and _");
    let scope = EdgeScope::from_field(scope).ok_or_else(invalid)?;
    scope.check().map_err(ControlError::Invalid)?;
    Ok(scope)
}

/// Gives a token for edges the default scope if it has none, once the cluster has scopes.
pub(crate) fn with_scope(cluster: &Cluster, mut token: Token) -> Token {
    if !token.is_for_cores && cluster.membership().level >= Levels::SCOPES {
        token.scope.get_or_insert_default();
    }
    token
}

fn read_token(info: TokenInfo, scope: Option<EdgeScope>) -> Result<Token, String> {
    let TokenInfo { is_for_cores, name, location, hosts, uses_left, expires_ms, .. } = info;
    let name = (!name.is_empty()).then_some(name);
    if let Some(name) = &name {
        PeerName::check_short(name).map_err(|error| error.to_string())?;
    }
    check_location_and_hosts(&location, &hosts)?;
    let expires = Timestamp::from_ms(expires_ms);
    let token = Token { is_for_cores, name, location, hosts, uses_left, expires, scope };
    if token
        .scope
        .as_ref()
        .is_some_and(|scope| is_for_cores || scope.labels.contains_key(EdgeScope::REGION))
    {
        return Err(
            "only a token for edges has a scope, and its region is set with --region".into()
        );
    }
    if token.is_for_any_region()
        && (is_for_cores || token.name.is_some() || !token.hosts.is_empty())
    {
        return Err("a token for any region is for edges, and has neither --name nor --host: each edge names its own".into());
    }
    Ok(token)
}

pub(crate) fn check_location_and_hosts(location: &str, hosts: &[String]) -> Result<(), String> {
    if location.len() > MAX_LOCATION_BYTES {
        return Err(format!("a region or a zone has at most {MAX_LOCATION_BYTES} bytes"));
    }
    for host in hosts {
        check_host(host).map_err(|error| error.to_string())?;
    }
    Ok(())
}
