//! Calls the registration service of the cores over gRPC.

use std::time::Duration;

use async_trait::async_trait;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};
use tributary_admin_proto::registration_client::RegistrationClient;
use tributary_admin_proto::{JoinRequest, NodeCredentials, RenewRequest};
use tributary_identity::{CallError, Registrar};
use tributary_tls::pki::TrustedCas;

use crate::connect::connect;

/// The timeout for a core's response. The core itself gives up earlier on a change that finds no
/// quorum.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);

pub struct GrpcRegistrar;

#[async_trait]
impl Registrar for GrpcRegistrar {
    async fn join(
        &self,
        cores: &[String],
        ca: TrustedCas,
        request: &JoinRequest,
    ) -> Result<NodeCredentials, CallError> {
        call_any(cores, ca, |mut core| async move { core.join(request.clone()).await }).await
    }

    async fn renew(
        &self,
        cores: &[String],
        ca: TrustedCas,
        request: &RenewRequest,
    ) -> Result<NodeCredentials, CallError> {
        call_any(cores, ca, |mut core| async move { core.renew(request.clone()).await }).await
    }
}

/// Calls the registration service of one core after the other, until one of them responds.
pub async fn call_any<A, F: Future<Output = Result<Response<A>, Status>>>(
    addresses: &[String],
    ca: TrustedCas,
    call: impl Fn(RegistrationClient<Channel>) -> F,
) -> Result<A, CallError> {
    let mut problems = Vec::new();
    for address in addresses {
        let channel = match Box::pin(connect(address, Some(ca))).await {
            Ok(channel) => channel,
            Err(error) => {
                problems.push(format!("{error:#}"));
                continue;
            }
        };
        match timeout(RESPONSE_TIMEOUT, Box::pin(call(RegistrationClient::new(channel)))).await {
            Ok(Ok(answer)) => return Ok(answer.into_inner()),
            Ok(Err(status))
                if matches!(status.code(), Code::PermissionDenied | Code::InvalidArgument) =>
            {
                return Err(CallError::Refused(status.message().into()));
            }
            Ok(Err(status)) => problems.push(format!("{address}: {}", status.message())),
            Err(_) => problems.push(format!("{address} does not answer")),
        }
    }
    Err(CallError::Unavailable(problems.join("; ")))
}
