//! The connection to the Kubernetes API.

use std::error::Error as _;
use std::iter::successors;
use std::path::Path;
use std::time::Duration;

use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy;
use hyper_util::rt::TokioExecutor;
use kube::client::ConfigExt;
use kube::config::InClusterError;
use kube::{Client, Config};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use thiserror::Error;
use tokio::time::timeout;
use tower::{BoxError, ServiceBuilder};
use tributary_tls::{ServerCertificate, verifier};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Error)]
pub enum ApiError {
    #[error("the section `kubernetes` is for a pod that has its service account mounted: {0}")]
    NotInPod(#[from] InClusterError),
    #[error("a request to the Kubernetes API has failed: {}", first_cause(.0))]
    Failed(Box<kube::Error>),
    #[error("the Kubernetes API has not answered within {} s", RESPONSE_TIMEOUT.as_secs())]
    Timeout,
}

/// The text of an error's innermost cause. The outer errors say only that a connection has failed.
fn first_cause(error: &kube::Error) -> String {
    let causes = successors(error.source(), |cause| (*cause).source());
    causes.last().map_or_else(|| error.to_string(), ToString::to_string)
}

/// Returns a client with the service account of the pod. It sends no request.
pub fn connect() -> Result<Client, ApiError> {
    let config = Config::incluster()?;
    let failed = |error| ApiError::Failed(Box::new(error));
    let mut tls = config.rustls_client_config().map_err(failed)?;
    let cas = config.root_cert_file.clone();
    let cas = cas.expect("the configuration of a pod names the file");
    tls.dangerous().set_certificate_verifier(verifier(move |server| verify(&server, &cas)));
    let https = HttpsConnectorBuilder::new().with_tls_config(tls).https_only().enable_http1();
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.auth_layer().map_err(failed)?)
        .map_err(BoxError::from)
        .service(legacy::Client::builder(TokioExecutor::new()).build(https.build()));
    Ok(Client::new(service, config.default_namespace))
}

/// Verifies the API server's certificate against the CAs in `file`. The server of a small cluster
/// may present the CA's own certificate. The clients of Kubernetes accept that, and rustls by
/// itself does not. The file is read for each connection, since the CA can be rotated.
fn verify(server: &ServerCertificate<'_>, file: &Path) -> Result<(), rustls::Error> {
    let cas = CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let cas =
        cas.map_err(|error| rustls::Error::General(format!("{}: {error}", file.display())))?;
    if cas.contains(server.own) { Ok(()) } else { server.verify(&cas) }
}

pub(crate) async fn call<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, ApiError> {
    let answer = timeout(RESPONSE_TIMEOUT, Box::pin(request)).await;
    answer.map_err(|_| ApiError::Timeout)?.map_err(|error| ApiError::Failed(error.into()))
}
