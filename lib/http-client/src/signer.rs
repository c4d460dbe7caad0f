//! Signs requests for AWS with Signature Version 4.

use std::time::Duration;

use bytes::Bytes;
use http::HeaderValue;
use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AwsAuthorizer, AwsCredentialProvider};
use object_store::client::HttpRequest;
use ring::digest::{Context, SHA256};
use tokio::time::timeout;

use crate::error::SettingsError;
use crate::settings::SigV4;

/// How long a request waits for credentials.
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(15);
const INVALID_TOKEN: &str = "the token for the server of credentials is no valid header: remove \
                             line breaks from the file in AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

pub(crate) struct Signer {
    settings: SigV4,
    /// The source of AWS credentials. It caches temporary ones, and renews them five minutes before
    /// they expire.
    credentials: AwsCredentialProvider,
}

impl Signer {
    /// Creates a signer. Its credentials come from the first of these that the environment has:
    /// access keys, a web identity token, the role of the container, and the role of the instance.
    pub(crate) fn new(settings: &SigV4) -> Result<Self, SettingsError> {
        // object_store uses the provider of the process. The call fails only if there is one
        // already.
        let _ = tributary_tls::provider().as_ref().clone().install_default();
        // object_store offers its chain of credentials only as a part of a client for S3. That
        // client sends no request.
        let s3 = AmazonS3Builder::from_env()
            .with_bucket_name("unused")
            .with_region(&settings.region)
            .with_retry(RetryConfig { max_retries: 1, ..RetryConfig::default() })
            .build()
            .map_err(|error| SettingsError::Aws(without_s3(error)))?;
        Ok(Signer { settings: settings.clone(), credentials: s3.credentials().clone() })
    }

    /// Adds the headers of the signature. `body` is passed apart, because the request may have it
    /// as a stream.
    pub(crate) async fn sign(
        &self,
        request: &mut reqwest::Request,
        body: &[Bytes],
    ) -> Result<(), String> {
        let credential = timeout(CREDENTIALS_TIMEOUT, self.credentials.get_credential())
            .await
            .map_err(|_| "the server for credentials does not answer".to_owned())?
            .map_err(why_no_credentials)?;
        // The authorizer would panic.
        let mut in_headers = credential.token.iter().chain([&credential.key_id]);
        if in_headers.any(|text| HeaderValue::from_str(text).is_err()) {
            return Err("the access key's id or the session token has a line break".into());
        }
        let mut digest = Context::new(&SHA256);
        for part in body {
            digest.update(part);
        }
        let mut signed = HttpRequest::new(Bytes::new().into());
        *signed.method_mut() = request.method().clone();
        *signed.uri_mut() =
            request.url().as_str().parse().map_err(|_| "the URL is too long".to_owned())?;
        *signed.headers_mut() = std::mem::take(request.headers_mut());
        AwsAuthorizer::new(&credential, &self.settings.service, &self.settings.region)
            .try_authorize(&mut signed, Some(digest.finish().as_ref()))
            .map_err(without_s3)?;
        *request.headers_mut() = std::mem::take(signed.headers_mut());
        Ok(())
    }
}

/// Explains why no credentials could be fetched. It replaces object_store's error for a token that
/// does not fit into a header, which names no file and whose type is private.
fn why_no_credentials(error: object_store::Error) -> String {
    let text = without_s3(error);
    if text.ends_with("Invalid Header Value") { INVALID_TOKEN.into() } else { text }
}

fn without_s3(error: object_store::Error) -> String {
    error.to_string().trim_start_matches("Generic S3 error: ").into()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use http::Method;
    use object_store::StaticCredentialProvider;
    use object_store::aws::AwsCredential;

    use super::*;

    #[tokio::test]
    async fn the_signature_covers_all_parts_of_the_body() {
        let credential =
            AwsCredential { key_id: "id".into(), secret_key: "secret".into(), token: None };
        let credentials = Arc::new(StaticCredentialProvider::new(credential));
        let signer = Signer { settings: SigV4::default(), credentials };
        let mut request = reqwest::Request::new(Method::POST, "http://aps/".parse().unwrap());
        signer.sign(&mut request, &["a".into(), "bc".into()]).await.unwrap();
        let sha256_of_abc = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(request.headers()["x-amz-content-sha256"], sha256_of_abc);
    }

    #[tokio::test]
    async fn a_token_file_with_a_line_break_fails_only_the_request() {
        use object_store::aws::AmazonS3ConfigKey as Key;

        let _ = tributary_tls::provider().as_ref().clone().install_default();
        let has_line_breaks = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        let s3 = AmazonS3Builder::new()
            .with_bucket_name("unused")
            .with_config(Key::ContainerCredentialsFullUri, "http://127.0.0.1:1")
            .with_config(Key::ContainerAuthorizationTokenFile, has_line_breaks);
        let credentials = s3.build().unwrap().credentials().clone();
        let signer = Signer { settings: SigV4::default(), credentials };
        let mut request = reqwest::Request::new(Method::POST, "http://aps/".parse().unwrap());
        assert_eq!(signer.sign(&mut request, &[]).await, Err(INVALID_TOKEN.into()));
    }
}
