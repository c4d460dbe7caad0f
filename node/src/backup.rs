//! Opens the buckets that the configuration and the command line name.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::sleep;
use tracing::warn;
use tributary_backup::{Bucket, EncryptionKeys, PendingRestore};
use tributary_bucket::BucketUrl;
use tributary_client::read_secret;
use tributary_config::Backup;
use tributary_disk::Files;

const KEY_VARIABLE: &str = "TRIBUTARY_BACKUP_KEY";
const READ_KEYS_EVERY: Duration = Duration::from_secs(5);

/// The bucket to which the core uploads, if it has one.
pub(crate) fn configured(config: &Backup) -> Result<Option<Bucket>> {
    config.url.parse().ok().map(|url| open(&url, config)).transpose()
}

/// The bucket from which a data folder is being restored, whatever the command line says now.
pub(crate) async fn pending_restore_source(
    files: &dyn Files,
    config: &Backup,
) -> Result<Option<Bucket>> {
    let Some(PendingRestore { url, .. }) = PendingRestore::read(files).await? else {
        return Ok(None);
    };
    let parsed = url.parse().ok().with_context(|| format!("cannot go on restoring {url}"))?;
    open(&parsed, config).map(Some)
}

/// Opens any bucket with the encryption key and the credentials of the configuration.
pub(crate) fn open(url: &BucketUrl, config: &Backup) -> Result<Bucket> {
    let secret = read_secret(optional_path(&config.encryption_key_file), KEY_VARIABLE)?.with_context(|| {
        format!(
            "a backup needs an encryption key, in backup.encryption_key_file or in {KEY_VARIABLE}. A restore needs the key with \
             which the backup was made. For a new backup, make one with 'openssl rand -hex 32', and keep a copy away from the cluster"
        )
    })?;
    let store = url
        .open(optional_path(&config.credentials_file))
        .with_context(|| format!("cannot open {url}"))?;
    Ok(Bucket::new(url.to_string(), store, EncryptionKeys::new(&secret)?))
}

/// Reads `backup.encryption_key_file` periodically, so that a key can be replaced without a
/// restart.
pub(crate) async fn follow_keys(file: String, keys: EncryptionKeys) {
    let read = || anyhow::Ok(keys.replace(&std::fs::read_to_string(&file)?)?);
    let mut is_logged = false;
    loop {
        sleep(READ_KEYS_EVERY).await;
        let problem = read().err();
        if !is_logged && let Some(error) = &problem {
            warn!("the backup keeps its earlier keys, since {file} cannot be used: {error}");
        }
        is_logged = problem.is_some();
    }
}

fn optional_path(file: &str) -> Option<&Path> {
    (!file.is_empty()).then(|| Path::new(file))
}
