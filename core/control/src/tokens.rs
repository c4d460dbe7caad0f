//! The tokens by which new nodes join.

use tributary_access::Fingerprint;
use tributary_admin_proto::{CreateTokenRequest, TokenInfo};
use tributary_identity::is_on_loopback;
use tributary_link::pki::{PeerName, check_host};
use tributary_metadata::{MetadataCommand, Token};
use tributary_raft::Cluster;

use crate::error::ControlError;

const MAX_LOCATION_BYTES: usize = 255;

pub struct Tokens {
    pub(crate) cluster: Cluster,
}

impl Tokens {
    pub fn list(&self) -> Vec<TokenInfo> {
        let state = self.cluster.metadata();
        let now_ms = self.cluster.now_ms();
        let usable = state
            .registrations
            .tokens
            .iter()
            .filter(|(_, token)| token.uses_left > 0 && token.expires_ms > now_ms);
        let info = |(fingerprint, token): (&Fingerprint, &Token)| {
            let Token { is_for_cores, name, location, hosts, uses_left, expires_ms } =
                token.clone();
            TokenInfo {
                id: Token::id(fingerprint),
                is_for_cores,
                name: name.unwrap_or_default(),
                location,
                hosts,
                uses_left,
                expires_ms,
            }
        };
        usable.map(info).collect()
    }

    /// Returns the addresses of the admin ports.
    pub async fn create(&self, request: CreateTokenRequest) -> Result<Vec<String>, ControlError> {
        let fingerprint = Fingerprint::try_from(request.sha256).map_err(ControlError::invalid)?;
        let token = read_token(request.token.unwrap_or_default()).map_err(ControlError::invalid)?;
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
            .change(MetadataCommand::CreateToken {
                fingerprint,
                token,
                now_ms: self.cluster.now_ms(),
            })
            .await?;
        Ok(cores)
    }

    pub async fn revoke_all(&self) -> Result<(), ControlError> {
        self.cluster.latest_metadata().await?;
        for token in self.list() {
            self.revoke(&token.id).await?;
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

fn read_token(info: TokenInfo) -> Result<Token, String> {
    let TokenInfo { is_for_cores, name, location, hosts, uses_left, expires_ms, .. } = info;
    let name = Some(name).filter(|name| !name.is_empty());
    if let Some(name) = &name {
        PeerName::check_short(name).map_err(|error| error.to_string())?;
    }
    check_location_and_hosts(&location, &hosts)?;
    let token = Token { is_for_cores, name, location, hosts, uses_left, expires_ms };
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
    hosts.iter().try_for_each(|host| check_host(host)).map_err(|error| error.to_string())
}
