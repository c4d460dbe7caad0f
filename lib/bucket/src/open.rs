//! Builds the client of each kind of bucket.

use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path as ObjectPath;
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, ObjectStore, RetryConfig};

use crate::bucket_url::{BucketUrl, is_endpoint};
use crate::error::OpenError;

/// How long one request may take. An object of 64 MiB then needs 2 Mbit/s.
const REQUEST_TIMEOUT: &str = "5m";

/// How long a failed request is repeated. The callers try again later, and report the error
/// meanwhile.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_RETRIES: usize = 4;

const ENDPOINT_VARIABLES: [&str; 4] =
    ["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AZURE_STORAGE_ENDPOINT"];

/// Creates the `object_store` builder of one cloud for a bucket. It applies the environment, those
/// of `$variables` that the builder recognises, and the retry settings that all clouds share.
macro_rules! configured {
    ($builder:ty, $bucket:expr, $variables:expr) => {{
        let mut builder = <$builder>::from_env();
        for (name, value) in &$variables {
            if let Ok(key) = FromStr::from_str(name) {
                builder = builder.with_config(key, value);
            }
        }
        let retry = RetryConfig {
            max_retries: MAX_RETRIES,
            retry_timeout: RETRY_TIMEOUT,
            ..Default::default()
        };
        builder.with_url($bucket).with_retry(retry)
    }};
}

impl BucketUrl {
    /// Returns a store whose root is the URL's prefix. It sends no request yet. The variables in
    /// `credentials_file` win over those of the environment.
    pub fn open(&self, credentials_file: Option<&Path>) -> Result<Arc<dyn ObjectStore>, OpenError> {
        let url = &self.0;
        let Some(host) = url.host_str() else {
            return open_folder(&url.to_file_path().expect("the URL has an absolute path"));
        };
        // The HTTP client uses the provider of the process. The call fails only if there is one
        // already.
        #[expect(deprecated, reason = "the nodes use the same provider")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let bucket = format!("{}://{host}", url.scheme());
        let variables = self.variables(credentials_file)?;
        check_endpoints(&variables)?;
        let store: Box<dyn ObjectStore> = match url.scheme() {
            // AWS demands a checksum for a bucket with object lock.
            "s3" => Box::new(
                configured!(AmazonS3Builder, bucket, variables)
                    .with_checksum_algorithm(Checksum::SHA256)
                    .build()?,
            ),
            "gs" => Box::new(configured!(GoogleCloudStorageBuilder, bucket, variables).build()?),
            _ => Box::new(configured!(MicrosoftAzureBuilder, bucket, variables).build()?),
        };
        let prefix = ObjectPath::from_url_path(url.path()).map_err(object_store::Error::from)?;
        Ok(Arc::new(PrefixStore::new(store, prefix)))
    }

    /// The settings of the client, by the names that `object_store` has for them. Later ones win.
    fn variables(&self, file: Option<&Path>) -> Result<Vec<(String, String)>, OpenError> {
        let mut variables = file.map(read_variables).transpose()?.unwrap_or_default();
        let mut set = |name: &str, value: Option<String>| {
            variables.extend(value.map(|value| (name.to_owned(), value)));
        };
        let endpoint = self.parameter("endpoint");
        let is_plain = endpoint.as_ref().is_some_and(|endpoint| endpoint.starts_with("http://"));
        set(ClientConfigKey::AllowHttp.as_ref(), is_plain.then(|| "true".into()));
        set(ClientConfigKey::Timeout.as_ref(), Some(REQUEST_TIMEOUT.into()));
        set(if self.0.scheme() == "gs" { "base_url" } else { "endpoint" }, endpoint);
        set("region", self.parameter("region"));
        set("account_name", self.parameter("account"));
        Ok(variables)
    }
}

fn check_endpoints(variables: &[(String, String)]) -> Result<(), OpenError> {
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    for (name, value) in environment.chain(variables.iter().cloned()) {
        let name = name.to_uppercase();
        if ENDPOINT_VARIABLES.contains(&&*name) && !is_endpoint(&value) {
            return Err(OpenError::MalformedEndpoint { name });
        }
    }
    Ok(())
}

fn open_folder(path: &Path) -> Result<Arc<dyn ObjectStore>, OpenError> {
    std::fs::create_dir_all(path)
        .map_err(|error| OpenError::Folder { path: path.to_owned(), error })?;
    Ok(Arc::new(LocalFileSystem::new_with_prefix(path)?.with_fsync(true)))
}

/// Reads lines of the form `NAME=value`, and returns the names in lower case.
fn read_variables(path: &Path) -> Result<Vec<(String, String)>, OpenError> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| OpenError::UnreadableCredentials { path: path.to_owned(), error })?;
    let lines = (1..).zip(text.lines().map(str::trim));
    lines
        .filter(|(_, text)| !text.is_empty() && !text.starts_with('#'))
        .map(|(line, text)| {
            let (name, value) = text
                .split_once('=')
                .ok_or_else(|| OpenError::MalformedCredentials { path: path.to_owned(), line })?;
            Ok((name.trim().to_lowercase(), value.trim().trim_matches('"').to_owned()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use object_store::ObjectStoreExt;

    use super::*;

    #[tokio::test]
    async fn a_missing_folder_is_created() {
        let root = tempfile::tempdir().unwrap();
        let url: BucketUrl = format!("file://{}/a b/c", root.path().display()).parse().unwrap();
        url.open(None).unwrap().put(&"log/1".into(), "entries".into()).await.unwrap();
        assert_eq!(std::fs::read(root.path().join("a b/c/log/1")).unwrap(), b"entries");
    }

    #[test]
    fn an_endpoint_without_a_scheme_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "AWS_ENDPOINT=127.0.0.1:9000\n").unwrap();
        let url: BucketUrl = "s3://metrics".parse().unwrap();
        assert!(matches!(url.open(Some(file.path())), Err(OpenError::MalformedEndpoint { .. })));
    }

    #[test]
    fn a_malformed_line_of_credentials_is_named_and_not_quoted() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "# The key\nAWS_ACCESS_KEY_ID=id\nhunter2\n").unwrap();
        let url: BucketUrl = "s3://metrics".parse().unwrap();
        let error = url.open(Some(file.path())).unwrap_err().to_string();
        assert!(error.starts_with("line 3 of") && !error.contains("hunter2"), "{error}");
    }
}
