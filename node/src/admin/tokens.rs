//! The tokens by which new nodes join.

use tonic::Status;
use tributary_access::Fingerprint;
use tributary_client::is_on_loopback;
use tributary_link::pki::{PeerName, check_host};
use tributary_proto::admin::{CreateTokenRequest, TokenInfo};
use tributary_proto::{Clock, SystemClock};
use tributary_raft::{Cluster, MetadataCommand, Token};

use super::changes::change;

const MAX_LOCATION_BYTES: usize = 255;

fn id_of(fingerprint: &Fingerprint) -> String {
    format!("{:.12}", fingerprint.to_string())
}

pub(super) fn list(cluster: &Cluster) -> Vec<TokenInfo> {
    let (state, now_ms) = (cluster.node.state(), SystemClock.now_ms());
    let usable = state
        .registrations
        .tokens
        .iter()
        .filter(|(_, token)| token.uses_left > 0 && token.expires_ms > now_ms);
    let info = |(fingerprint, token): (&Fingerprint, &Token)| {
        let Token { is_for_cores, name, location, hosts, uses_left, expires_ms } = token.clone();
        TokenInfo {
            id: id_of(fingerprint),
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
pub(super) async fn create(
    cluster: &Cluster,
    request: CreateTokenRequest,
) -> Result<Vec<String>, Status> {
    let fingerprint = Fingerprint::try_from(request.sha256).map_err(Status::invalid_argument)?;
    let token = read_token(request.token.unwrap_or_default()).map_err(Status::invalid_argument)?;
    let cores: Vec<_> =
        cluster.node.membership().addresses().into_iter().map(|core| core.admin).collect();
    if token.is_for_cores
        && token.hosts.is_empty()
        && !cores.iter().all(|core| is_on_loopback(core))
    {
        return Err(Status::invalid_argument(
            "the other nodes have to reach the new core: give its host name or IP address with --host",
        ));
    }
    change(
        cluster,
        MetadataCommand::CreateToken { fingerprint, token, now_ms: SystemClock.now_ms() },
    )
    .await?;
    Ok(cores)
}

pub(super) async fn revoke(cluster: &Cluster, id: &str) -> Result<(), Status> {
    change(cluster, MetadataCommand::Barrier).await?;
    let found =
        cluster.node.state().registrations.tokens.keys().copied().find(|known| id_of(known) == id);
    let fingerprint = found.ok_or_else(|| {
        Status::not_found(format!("there is no token {id:?}: see 'tributary ctl token list'"))
    })?;
    change(cluster, MetadataCommand::RevokeToken { fingerprint }).await
}

fn read_token(info: TokenInfo) -> Result<Token, String> {
    let TokenInfo { is_for_cores, name, location, hosts, uses_left, expires_ms, .. } = info;
    let name = Some(name).filter(|name| !name.is_empty());
    if let Some(name) = &name {
        format!("edge/{name}").parse::<PeerName>().map_err(|error| error.to_string())?;
    }
    hosts.iter().try_for_each(|host| check_host(host)).map_err(|error| error.to_string())?;
    if location.len() > MAX_LOCATION_BYTES {
        return Err(format!("a region or a zone has at most {MAX_LOCATION_BYTES} bytes"));
    }
    Ok(Token { is_for_cores, name, location, hosts, uses_left, expires_ms })
}
