//! Creates clients with the TLS settings of a server.

use std::time::Duration;

use reqwest::ClientBuilder;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tributary_tls::ClientTls;

use crate::error::SettingsError;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the builder of a client for `url`, with the certificates and the key in the files of
/// `tls`. The client follows no redirect, which would take secrets to another server.
pub fn builder(url: &str, tls: &ClientTls) -> Result<ClientBuilder, SettingsError> {
    let ClientTls { ca_file, cert_file, key_file } = tls;
    let certificates = |file: &str| {
        let found: Result<Vec<_>, _> =
            CertificateDer::pem_file_iter(file).and_then(Iterator::collect);
        found.map_err(|error| SettingsError::UnreadablePem { file: file.into(), error })
    };
    let mut roots = RootCertStore::empty();
    if is_https(url) {
        roots.add_parsable_certificates(if ca_file.is_empty() {
            rustls_native_certs::load_native_certs().certs
        } else {
            certificates(ca_file)?
        });
        if roots.is_empty() {
            return Err(SettingsError::NoCa);
        }
    }
    let config = ClientConfig::builder_with_provider(tributary_tls::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider supports the default versions")
        .with_root_certificates(roots);
    let mut config = if key_file.is_empty() {
        config.with_no_client_auth()
    } else {
        let key = PrivateKeyDer::from_pem_file(key_file)
            .map_err(|error| SettingsError::UnreadablePem { file: key_file.clone(), error })?;
        config
            .with_client_auth_cert(certificates(cert_file)?, key)
            .map_err(|error| SettingsError::UnusableKey { file: key_file.clone(), error })?
    };
    config.alpn_protocols = vec![b"h2".into(), b"http/1.1".into()];
    Ok(builder_with_tls(config))
}

/// Returns the builder of a client with TLS settings that are not read from files.
pub fn builder_with_tls(config: ClientConfig) -> ClientBuilder {
    ClientBuilder::new()
        .tls_backend_preconfigured(config)
        .user_agent(concat!("Tributary/", env!("CARGO_PKG_VERSION")))
        .redirect(reqwest::redirect::Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
}

pub fn is_https(url: &str) -> bool {
    url.to_ascii_lowercase().starts_with("https:")
}
