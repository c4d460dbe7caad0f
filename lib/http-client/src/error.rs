//! Errors in the settings of a server, and the wording of failed requests.

use rustls::pki_types::pem;
use thiserror::Error;

/// Advice for common errors of rustls and h2, each keyed by a part of the error's text.
const ADVICE: [(&str, &str); 4] = [
    (
        "CaUsedAsEndEntity",
        "; the server presents the certificate of a CA, and needs one of its own",
    ),
    ("invalid peer certificate", "; tls.ca_file names the CA to trust"),
    ("InvalidContentType", "; the server does not speak TLS"),
    ("frame with invalid size", "; the server does not speak gRPC without TLS"),
];

/// Why the settings of a server cannot be used. No message quotes a value, since it may be a
/// secret.
#[derive(Debug, Error)]
pub enum SettingsError {
    #[error("a URL has to begin with http:// or https://, and cannot have a user or a password")]
    Url,
    #[error("the placeholders are ${{env:NAME}}, ${{file:PATH}} and ${{tenant}}")]
    Placeholder,
    #[error("the variable {0} is not set")]
    Variable(String),
    #[error("cannot read {file}: {error}")]
    UnreadableSecret { file: String, error: std::io::Error },
    #[error("the header {0} has a line break or another character that is not allowed")]
    Header(String),
    #[error("proxy_url is not a URL: a password in it has to be percent-encoded")]
    Proxy,
    #[error("cannot read {file}: {error}")]
    UnreadablePem { file: String, error: pem::Error },
    #[error("no certificate authority was found: name a file that has one as ca_file")]
    NoCa,
    #[error("cannot use {file}: {error}")]
    UnusableKey { file: String, error: rustls::Error },
    #[error("cannot use the AWS settings of the environment: {0}")]
    Aws(String),
    #[error("cannot create an HTTP client: {0}")]
    Client(String),
}

/// Describes a failed request, with advice for common errors. It quotes only the innermost cause,
/// which says what is wrong, while the others only say where.
pub(crate) fn describe(error: reqwest::Error) -> String {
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
