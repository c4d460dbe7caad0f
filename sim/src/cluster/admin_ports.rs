//! The admin ports of the cores, as a node reaches them. A call goes to the real control plane,
//! without gRPC.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::time::{sleep, timeout};
use tributary_admin_proto::{JoinRequest, NodeCredentials, RenewRequest};
use tributary_control::ControlError;
use tributary_core::CoreHandle;
use tributary_identity::{
    CallError, CredentialsError, IdentityOptions, JoinOptions, JoinToken, NodeIdentity, Registrar,
    Role,
};
use tributary_link::CongestionControl;
use tributary_runtime::{Clock, SystemClock};
use tributary_tls::pki::{CertificateAuthority, TrustedCas};

use super::surroundings::Surroundings;
use crate::disk::SimDisk;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);

pub(super) struct AdminPorts {
    pub(super) surroundings: Arc<Surroundings>,
    pub(super) caller: IpAddr,
}

impl AdminPorts {
    pub(super) fn addresses(&self) -> Vec<String> {
        self.surroundings.admin_ports.lock().iter().map(|core| core.name.clone()).collect()
    }

    /// Reads a node's identity. At its first start, the node joins with its token, or bootstraps
    /// the cluster if it has none.
    pub(super) async fn identity(
        &self,
        role: Role,
        name: &str,
        token: Option<JoinToken>,
        ca: Option<CertificateAuthority>,
        disk: &SimDisk,
    ) -> Result<Arc<NodeIdentity>, CredentialsError> {
        match token {
            _ if tributary_identity::is_registered(disk).await? => {}
            Some(token) => {
                let options = JoinOptions {
                    role,
                    cores: self.addresses(),
                    token,
                    wanted_name: name.into(),
                    region: String::new(),
                    hosts: Vec::new(),
                };
                tributary_identity::join(disk, self, options).await?;
            }
            None => {
                tributary_identity::bootstrap(
                    disk,
                    name.into(),
                    name.into(),
                    Vec::new(),
                    ca,
                    SystemClock.now(),
                )
                .await?;
            }
        }
        // BBR draws random numbers of its own. TLS checks certificates by the true time, so the
        // identity has that clock too.
        let options = IdentityOptions {
            role,
            hosts: Vec::new(),
            ip: None,
            congestion_control: CongestionControl::Cubic,
        };
        NodeIdentity::open(options, Arc::new(disk.clone()), Arc::new(SystemClock)).await
    }

    async fn call_any<R: Clone + Sync, F>(
        &self,
        addresses: &[String],
        request: &R,
        call: fn(CoreHandle, R) -> F,
    ) -> Result<NodeCredentials, CallError>
    where
        F: Future<Output = Result<NodeCredentials, ControlError>> + Send + 'static,
    {
        let network = &self.surroundings.network;
        let mut cores = self.surroundings.admin_ports.lock().clone();
        cores.retain(|core| addresses.contains(&core.name));
        for core in cores {
            sleep(2 * network.latency).await;
            if !network.delivers(self.caller, core.ip) {
                continue;
            }
            let response =
                timeout(RESPONSE_TIMEOUT, core.call(|core| call(core, request.clone()))).await;
            let Ok(Some(response)) = response else { continue };
            if !network.delivers(core.ip, self.caller) {
                continue;
            }
            match response {
                Ok(credentials) => return Ok(credentials),
                Err(error) if error.is_denial() => {
                    return Err(CallError::Refused(error.to_string()));
                }
                Err(_) => {}
            }
        }
        Err(CallError::Unavailable("no core answers".into()))
    }
}

#[async_trait]
impl Registrar for AdminPorts {
    async fn join(
        &self,
        cores: &[String],
        _: TrustedCas,
        request: &JoinRequest,
    ) -> Result<NodeCredentials, CallError> {
        self.call_any(cores, request, |core, request| async move {
            core.control.registrations.join(request).await
        })
        .await
    }

    async fn renew(
        &self,
        cores: &[String],
        ca: TrustedCas,
        request: &RenewRequest,
    ) -> Result<NodeCredentials, CallError> {
        self.call_any(cores, &(ca, request.clone()), |core, (ca, request)| async move {
            if !core.control.ca.identity()?.trusted_cas().overlaps(ca) {
                return Err(ControlError::Unavailable("the TLS handshake fails".into()));
            }
            core.control.registrations.renew(request).await
        })
        .await
    }
}
