//! Edges that race for one token through different cores. They only register, and are removed
//! again.

use futures::future::join_all;
use tributary_access::Fingerprint;
use tributary_admin_proto::{JoinRequest, NodeCredentials, RenewRequest, TokenInfo};
use tributary_control::ControlError;
use tributary_time::Millis;
use tributary_tls::pki::NodeKey;

use super::world::World;
use crate::clock::now;
use crate::invariants::{Violation, violated};
use crate::random::{between, one_of};

const NAME: &str = "tokens admit what they allow";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Token {
    Valid,
    Expired,
    Revoked,
    ForOtherRole,
}

pub(super) async fn race(world: &World) -> Result<(), Violation> {
    let kind = one_of([
        Token::Valid,
        Token::Valid,
        Token::Valid,
        Token::Expired,
        Token::Revoked,
        Token::ForOtherRole,
    ]);
    let uses_left = between(1..3) as u32;
    let lifetime = if kind == Token::Expired { Millis::ZERO } else { Millis::DAY };
    let expires_ms = (now() + lifetime).as_ms();
    let secret = world
        .cores
        .create_token(TokenInfo { uses_left, expires_ms, ..TokenInfo::default() })
        .await
        .secret;
    if kind == Token::Revoked {
        let id = format!("{:.12}", Fingerprint::digest(&secret).to_string());
        match world.cores.call(|core| async move { core.control.tokens.revoke(&id).await }).await {
            Some(Ok(())) => {}
            Some(Err(error @ ControlError::UnknownToken(_))) => {
                return violated(NAME, error.to_string());
            }
            Some(Err(_)) | None => return Ok(()),
        }
    }
    let keys = [(); 4].map(|()| NodeKey::generate());
    let responses =
        join_all(keys.iter().map(|key| join(world, key, &secret, kind == Token::ForOtherRole)))
            .await;
    let admitted = responses.iter().flatten().flatten().count() as u32;
    let denied = responses
        .iter()
        .flatten()
        .filter(|response| response.as_ref().is_err_and(ControlError::is_denial))
        .count() as u32;
    let allowed = if kind == Token::Valid { uses_left } else { 0 };
    if admitted > allowed || denied > keys.len() as u32 - allowed {
        return violated(
            NAME,
            format!("a token that is {kind:?} and has {uses_left} uses gives {responses:?}"),
        );
    }
    for (key, response) in keys.iter().zip(responses) {
        if let Some(Ok(credentials)) = response {
            renew_and_remove(world, key, credentials).await?;
        }
    }
    Ok(())
}

async fn join(
    world: &World,
    key: &NodeKey,
    secret: &str,
    is_core: bool,
) -> Option<Result<NodeCredentials, ControlError>> {
    let request = JoinRequest {
        proof: key.prove("Join", secret).ok(),
        secret: secret.into(),
        is_core,
        wanted_name: format!("guest-{:.6}", Fingerprint::digest(secret).to_string()),
        ..JoinRequest::default()
    };
    world.cores.call(|core| async move { core.control.registrations.join(request).await }).await
}

/// Checks that any core renews the certificate of a registered edge. Then it removes the edge, and
/// checks that the core no longer does.
async fn renew_and_remove(
    world: &World,
    key: &NodeKey,
    NodeCredentials { name, ca_key, .. }: NodeCredentials,
) -> Result<(), Violation> {
    if !ca_key.is_empty() {
        return violated(NAME, format!("{name} has got the private key of the CA"));
    }
    let request = RenewRequest { proof: key.prove("Renew", "").ok(), ..RenewRequest::default() };
    let checked = world.cores.call(|core| async move {
        let renew = || core.control.registrations.renew(request.clone());
        if renew().await.is_err_and(|error| error.is_denial()) {
            return violated(NAME, format!("{name} has joined, and cannot renew its certificate"));
        }
        if core.control.edges.remove(&name, true).await.is_ok() && renew().await.is_ok() {
            return violated(NAME, format!("{name} was removed, and renews its certificate"));
        }
        Ok(())
    });
    checked.await.unwrap_or(Ok(()))
}
