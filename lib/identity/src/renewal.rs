//! The tasks that keep the credentials of a running node up to date.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};
use tributary_admin_proto::{NodeCredentials, RenewRequest};
use tributary_link::quinn::Endpoint;
use tributary_proto::node::CoreAddress;
use tributary_tls::pki::TrustedCas;

use crate::error::{CredentialsError, Result};
use crate::node_identity::{CertificateAge, NodeIdentity, issue_credentials};
use crate::registrar::{CallError, Registrar};

/// The interval at which a node checks whether its certificates need renewal.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// The interval at which an edge whose link is down asks the admin ports, since all cores may have
/// moved.
const ASK_EVERY: Duration = Duration::from_secs(30);
const LOG_EVERY: Duration = Duration::from_secs(300);

/// Issues new certificates for this core when half of their lifetime is over, or the cluster's
/// setting or its CA has changed.
pub async fn renew_as_core(
    identity: Arc<NodeIdentity>,
    lifetime: impl Fn() -> Duration,
    link: Option<Endpoint>,
) -> Result<()> {
    let mut has_new_ca = false;
    loop {
        let wanted = lifetime();
        let CertificateAge { remaining_s, lifetime_s } = identity.link_certificate_age();
        // More remains than the lifetime if the clock was set back.
        if has_new_ca
            || lifetime_s.unsigned_abs().abs_diff(wanted.as_secs()) > 1
            || !(lifetime_s / 2..=lifetime_s).contains(&remaining_s)
        {
            let own = NodeCredentials { hosts: identity.hosts.clone(), ..identity.credentials() };
            identity.use_certificates(&issue_credentials(
                &identity.issuer(),
                own,
                &identity.key.public(),
                wanted,
                identity.clock.now(),
            )?)?;
            if let Some(link) = &link {
                link.set_server_config(Some(identity.link.server_config()));
            }
        }
        has_new_ca = timeout(CHECK_EVERY, identity.ca_changed.notified()).await.is_ok();
    }
}

/// Asks the cores for new certificates when half of their lifetime is over. Returns when the edge
/// was removed.
///
/// `joined` are the addresses on the command line. `problem` says whether the link is down, in
/// which case `found` gets the addresses in the response.
///
/// When `cas` changes, the edge renews twice: to get the new CA, and to confirm that it has saved
/// it.
pub async fn renew_as_edge(
    identity: &NodeIdentity,
    registrar: &dyn Registrar,
    joined: &[String],
    problem: watch::Receiver<Option<String>>,
    mut cas: watch::Receiver<Option<TrustedCas>>,
    found: impl Fn(&[CoreAddress]),
) -> Result<()> {
    let proof = Some(identity.key.prove("Renew", "")?);
    let mut saved = identity.trusted_cas();
    let mut unconfirmed = *cas.borrow_and_update();
    let mut ask_next = Instant::now() + CHECK_EVERY;
    let mut log_next = Instant::now();
    loop {
        let CertificateAge { remaining_s, lifetime_s } = identity.link_certificate_age();
        let is_down = problem.borrow().is_some();
        if cas.has_changed().unwrap_or(false) {
            unconfirmed = *cas.borrow_and_update();
        }
        if unconfirmed.is_some()
            || 2 * remaining_s <= lifetime_s
            || (is_down && Instant::now() >= ask_next)
        {
            ask_next = Instant::now() + ASK_EVERY;
            let known = identity.credentials().cores.into_iter().map(|core| core.admin);
            let addresses: Vec<_> = joined
                .iter()
                .cloned()
                .chain(known.filter(|admin| !joined.contains(admin)))
                .collect();
            let request = RenewRequest { proof: proof.clone(), saved_cas: saved.to_string() };
            match registrar.renew(&addresses, identity.trusted_cas(), &request).await {
                Ok(mut renewed) => {
                    identity.use_certificates(&renewed)?;
                    if is_down {
                        found(&renewed.cores);
                    } else {
                        renewed.cores = identity.credentials().cores;
                    }
                    debug!("the edge has new certificates");
                    unconfirmed.take_if(|wanted| saved.follows(*wanted));
                    let updated = identity.update(|credentials| *credentials = renewed).await;
                    if updated.is_ok() {
                        saved = identity.trusted_cas();
                    }
                    report(updated);
                }
                Err(CallError::Refused(reason)) => return Err(CredentialsError::Refused(reason)),
                Err(CallError::Unavailable(problems)) if Instant::now() >= log_next => {
                    log_next = Instant::now() + LOG_EVERY;
                    warn!(
                        remaining_s,
                        "the edge cannot renew its certificate, and keeps trying: {problems}"
                    );
                }
                Err(CallError::Unavailable(_)) => {}
            }
        }
        sleep(CHECK_EVERY).await;
    }
}

/// Passes each new list of cores to `found`, and saves it for the next start.
pub async fn follow_cores(
    identity: &NodeIdentity,
    mut cores: watch::Receiver<Vec<CoreAddress>>,
    found: impl Fn(&[CoreAddress]),
) {
    while cores.changed().await.is_ok() {
        let cores = cores.borrow_and_update().clone();
        if cores != identity.credentials().cores {
            found(&cores);
            report(identity.update(|credentials| credentials.cores = cores).await);
        }
    }
}

fn report(saved: Result<()>) {
    if let Err(error) = saved {
        warn!(%error, "the edge's certificates and the addresses of its cores cannot be saved; it uses them nevertheless");
    }
}
