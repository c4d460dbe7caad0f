//! Lets pods bootstrap and join a cluster.
//!
//! ```text
//! pod 0, if the CA is not published: bootstraps ─▶ publishes the CA in a ConfigMap
//! any other pod: waits for the CA ─▶ sends its service account's token to a core that the CA vouches for
//! that core: has Kubernetes review the token ─▶ registers the node under the name of its pod
//! ```
//!
//! No node can join before the CA is published. So a pod 0 that finds no CA cannot start a cluster
//! beside an existing one.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::{Instant, sleep};
use tonic::Status;
use tracing::{error, info, warn};
use tributary_admin_proto::{JoinRequest, NodeCredentials};
use tributary_control::Control;
use tributary_identity::{JoinToken, NodeIdentity};
use tributary_model::EdgeScope;
use tributary_raft::Cluster;
use tributary_runtime::Budget;
use tributary_tls::pki::{PeerName, TrustedCas, certificate_fingerprint};

use super::api::{ApiError, Installation};
use crate::admin::status;
use crate::health::NotReady;

const RETRY_BACKOFF: Duration = Duration::from_millis(500);
const LOG_EVERY: Duration = Duration::from_secs(30);
/// The interval at which a core checks whether the ConfigMap with the CA has been deleted.
const PUBLISH_EVERY: Duration = Duration::from_secs(10);
/// The maximum number of token reviews that a core has open at the Kubernetes API. Anyone can cause
/// them.
const MAX_REVIEWS: usize = 4;
const NOT_ACCEPTED: &str = "Kubernetes does not confirm the token: it needs the audience 'tributary', and has to be of this installation's service account for the node's role";

pub(crate) enum FirstStart {
    Bootstrap { zone: String },
    Join(JoinToken),
}

/// Decides whether a pod with an empty data folder joins a cluster or bootstraps one. It joins once
/// the CA is published, and waits for that unless `may_bootstrap` is set. `secret` is the token of
/// its service account.
pub(crate) async fn first_start(
    installation: &Installation,
    secret: String,
    may_bootstrap: bool,
) -> Result<FirstStart> {
    let name = installation.ca_name();
    let mut log_next = Instant::now();
    loop {
        let problem = match installation.published_ca().await {
            Ok(Some(ca)) => {
                if may_bootstrap {
                    info!(
                        "the ConfigMap {name} shows that the cluster exists, so this core joins it. If all its volumes are gone, delete that ConfigMap and this pod to bootstrap or restore a cluster"
                    );
                }
                let ca = certificate_fingerprint(&ca)
                    .with_context(|| format!("the ConfigMap {name} has no certificate"))?;
                return Ok(FirstStart::Join(JoinToken { ca, secret }));
            }
            Ok(None) if may_bootstrap => match own_zone(installation, &secret).await {
                Ok(zone) => return Ok(FirstStart::Bootstrap { zone: zone.context(NOT_ACCEPTED)? }),
                Err(error) => error.to_string(),
            },
            Ok(None) => format!("the first core has not created the ConfigMap {name} yet"),
            Err(error) => error.to_string(),
        };
        if Instant::now() >= log_next {
            log_next = Instant::now() + LOG_EVERY;
            info!("this node cannot join yet, and keeps trying: {problem}");
        }
        sleep(RETRY_BACKOFF).await;
    }
}

async fn own_zone(installation: &Installation, token: &str) -> Result<Option<String>, ApiError> {
    let Some(pod) = installation.review(token).await? else { return Ok(None) };
    installation.zone_of(&pod).await.map(Some)
}

/// Publishes the CA whenever it is missing or was rotated. The core is not ready before it has
/// checked that once, and this returns only if it finds the CA of another cluster then.
pub(crate) async fn keep_ca_published(
    installation: Installation,
    identity: Arc<NodeIdentity>,
    cluster: Cluster,
    instance: String,
    not_ready: NotReady,
) {
    let name = installation.ca_name();
    let mut not_ready = Some(not_ready);
    loop {
        let ca = identity.credentials().ca;
        let is_own = |cas| identity.knows(cas);
        match installation.publish_ca(&ca, &instance).await {
            Ok(published) if TrustedCas::from_pem(&published).is_some_and(is_own) => {
                drop(not_ready.take());
                if published != ca
                    && cluster.leads_metadata()
                    && let Err(error) = installation.replace_ca(&ca).await
                {
                    warn!(%error, "the ConfigMap {name} cannot be updated; will retry");
                }
            }
            Ok(_) if not_ready.is_none() => error!(
                "the ConfigMap {name} was replaced, and new pods would join another cluster: delete it, and the volume and pod of the core that has created it"
            ),
            Ok(_) => {
                return error!(
                    "this core's volume belongs to another cluster than the ConfigMap {name}: delete the one that is left over from an earlier installation"
                );
            }
            Err(error) => warn!(%error, "the ConfigMap {name} cannot be checked; will retry"),
        }
        sleep(if not_ready.is_some() { 4 * RETRY_BACKOFF } else { PUBLISH_EVERY }).await;
    }
}

/// Lets pods join at a core.
pub(crate) struct PodJoins {
    installation: Installation,
    edge_scope: Option<EdgeScope>,
    edge_hosts: Vec<String>,
    reviews: Budget,
}

impl PodJoins {
    pub(crate) fn new(
        installation: Installation,
        edge_scope: Option<EdgeScope>,
        edge_hosts: Vec<String>,
    ) -> Self {
        PodJoins { installation, edge_scope, edge_hosts, reviews: Budget::new(MAX_REVIEWS) }
    }

    /// Lets a pod of the installation join, or a node that has a join token.
    pub(crate) async fn join(
        &self,
        control: &Control,
        mut request: JoinRequest,
    ) -> Result<NodeCredentials, Status> {
        // The token of a service account has dots, and the secret of a join token has none.
        if !request.secret.contains('.') {
            // The chart gives the pods of another Kubernetes cluster the same names, and a pod of
            // this one would replace them.
            if self.installation.has_pod_name(&request.wanted_name) {
                request.wanted_name.insert_str(0, "ext-");
            }
            return control.registrations.join(request).await.map_err(status);
        }
        let unavailable = |error: ApiError| Status::unavailable(error.to_string());
        let reviewed = {
            let _permit = self.reviews.acquire(1).await;
            self.installation.review(&request.secret).await
        };
        let pod = reviewed.map_err(unavailable)?.filter(|pod| pod.is_core == request.is_core);
        let pod = pod.ok_or_else(|| Status::permission_denied(NOT_ACCEPTED))?;
        let (name, location, hosts) = if pod.is_core {
            let zone = self.installation.zone_of(&pod).await.map_err(unavailable)?;
            (PeerName::Core(pod.name), zone, Vec::new())
        } else {
            (PeerName::Edge(pod.name), String::new(), self.edge_hosts.clone())
        };
        let scope = if pod.is_core { None } else { self.edge_scope.clone() };
        control
            .registrations
            .join_vouched(request, name, location, hosts, scope)
            .await
            .map_err(status)
    }
}
