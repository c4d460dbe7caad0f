//! The HTTP client for the servers that a user names: destinations, Alertmanagers, targets of
//! remote write and sources of imports.

use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;
use http_body_util::BodyExt;
use reqwest::ClientBuilder;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use thiserror::Error;
use tributary_link::ClientTls;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of bytes of a response that are kept.
const MAX_RESPONSE_BYTES: usize = 16 << 10;

/// The beginnings of the responses with which Go and NGINX reject plain HTTP on a TLS port, and
/// VictoriaLogs and VictoriaMetrics reject an unknown path. Their status is 400.
const WRONG_ADDRESS_TEXTS: [&str; 3] =
    ["Client sent an HTTP request to an HTTPS server", "<html>", "unsupported path requested"];

/// Advice for common errors of rustls and h2, each keyed by a part of the error's text.
const ADVICE: [(&str, &str); 4] = [
    (
        "CaUsedAsEndEntity",
        "; the server presents the certificate of a CA, and needs one of its own",
    ),
    ("invalid peer certificate", "; ca_file names the CA to trust"),
    ("InvalidContentType", "; the server does not speak TLS"),
    ("frame with invalid size", "; the server does not speak gRPC without TLS"),
];

/// Why the files for TLS cannot be used.
#[derive(Debug, Error)]
pub enum TlsError {
    #[error("cannot read {file}")]
    Unreadable { file: String, source: pem::Error },
    #[error("no certificate authority was found: name a file that has one as ca_file")]
    NoCa,
    #[error("cannot use {file}")]
    UnusableKey { file: String, source: rustls::Error },
}

/// Reads the files of `tls`. The client follows no redirect, which would take secrets to another
/// server.
pub fn builder(url: &str, tls: &ClientTls) -> Result<ClientBuilder, TlsError> {
    let ClientTls { ca_file, certificate_file, key_file } = tls;
    let certificates = |file: &str| {
        let found: Result<Vec<_>, _> =
            CertificateDer::pem_file_iter(file).and_then(Iterator::collect);
        found.map_err(|source| TlsError::Unreadable { file: file.into(), source })
    };
    let mut roots = RootCertStore::empty();
    if is_https(url) {
        roots.add_parsable_certificates(if ca_file.is_empty() {
            rustls_native_certs::load_native_certs().certs
        } else {
            certificates(ca_file)?
        });
        if roots.is_empty() {
            return Err(TlsError::NoCa);
        }
    }
    let config = ClientConfig::builder_with_provider(tributary_link::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider supports the default versions")
        .with_root_certificates(roots);
    let mut config = if key_file.is_empty() {
        config.with_no_client_auth()
    } else {
        let key = PrivateKeyDer::from_pem_file(key_file)
            .map_err(|source| TlsError::Unreadable { file: key_file.clone(), source })?;
        config
            .with_client_auth_cert(certificates(certificate_file)?, key)
            .map_err(|source| TlsError::UnusableKey { file: key_file.clone(), source })?
    };
    config.alpn_protocols = vec![b"h2".into(), b"http/1.1".into()];
    Ok(builder_with_tls(config))
}

/// The same with TLS settings that are not read from files.
pub fn builder_with_tls(config: ClientConfig) -> ClientBuilder {
    ClientBuilder::new()
        .tls_backend_preconfigured(config)
        .user_agent(concat!("Tributary/", env!("CARGO_PKG_VERSION")))
        .redirect(reqwest::redirect::Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
}

/// Whether the body of a response with the status 400 shows that the URL is wrong, and not the
/// data.
pub fn is_wrong_address(text: &str) -> bool {
    WRONG_ADDRESS_TEXTS.iter().any(|beginning| text.starts_with(beginning))
}

pub fn is_https(url: &str) -> bool {
    url.to_ascii_lowercase().starts_with("https:")
}

/// Returns the head of a response with the trailers among its headers, and the beginning of its
/// body.
pub async fn read(
    response: reqwest::Response,
) -> reqwest::Result<(http::StatusCode, HeaderMap, Bytes)> {
    let (mut head, mut body) = http::Response::from(response).into_parts();
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        match frame?.into_data() {
            Ok(data) => {
                bytes.extend_from_slice(&data[..data.len().min(MAX_RESPONSE_BYTES - bytes.len())]);
            }
            Err(frame) => head.headers.extend(frame.into_trailers().unwrap_or_default()),
        }
    }
    Ok((head.status, head.headers, bytes.into()))
}

/// The innermost cause says what is wrong, and the others only where.
pub fn describe(error: reqwest::Error) -> String {
    if error.is_timeout() {
        return "it does not answer".into();
    }
    let step = if error.is_connect() { "cannot connect" } else { "the request has failed" };
    let cause = root_cause(error);
    let advice =
        ADVICE.iter().find(|(sign, _)| cause.contains(sign)).map_or("", |(_, advice)| advice);
    format!("{step}: {cause}{advice}")
}

/// The text of an error's innermost cause. It lacks the URL, which may contain a secret.
pub fn root_cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let mut cause: &dyn std::error::Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}
