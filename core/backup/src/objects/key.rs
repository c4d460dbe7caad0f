//! The keys that encrypt the cluster metadata, and with it the CA's private key.
//!
//! An object has the fingerprint of its key, the encrypted content, and a hash of both. So damage
//! can be told from a missing key, and found without that key.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use tributary_access::{Cipher, Fingerprint};

use crate::error::{BackupError, Result};

/// The minimum length of a secret, in characters.
const LEAST_CHARACTERS: usize = 32;
const FINGERPRINT_BYTES: usize = 16;

/// The keys that encrypt the cluster metadata in a backup. The first key encrypts, and all keys
/// decrypt. Clones share them.
#[derive(Clone)]
pub struct EncryptionKeys(Arc<RwLock<Vec<Cipher>>>);

impl EncryptionKeys {
    /// Derives the keys from a text in which each line has one secret, or a comment after `#`.
    pub fn new(secrets: &str) -> Result<Self> {
        let keys = EncryptionKeys(Arc::default());
        keys.replace(secrets)?;
        Ok(keys)
    }

    /// Puts the keys of new secrets, one in each line, in front of the existing ones. The earlier
    /// keys still decrypt, so that a mistyped one can be corrected after it was used.
    pub fn replace(&self, secrets: &str) -> Result<()> {
        let secrets = secrets
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty() && !line.starts_with('#'));
        if secrets.clone().map(str::len).min() < Some(LEAST_CHARACTERS) {
            return Err(BackupError::ShortKey { least: LEAST_CHARACTERS });
        }
        let new: Vec<_> = secrets.map(Cipher::new).collect();
        let mut keys = self.0.write();
        keys.retain(|old| new.iter().all(|key| key.fingerprint != old.fingerprint));
        keys.splice(..0, new);
        Ok(())
    }

    pub(crate) fn first(&self) -> Cipher {
        self.0.read()[0].clone()
    }

    pub(crate) fn find(&self, fingerprint: &str) -> Result<Cipher> {
        let found = self.0.read().iter().find(|key| key.fingerprint == fingerprint).cloned();
        found.ok_or_else(|| BackupError::OtherKey { fingerprint: fingerprint.into() })
    }

    pub(crate) fn decrypt(&self, name: &str, object: &[u8]) -> Result<Vec<u8>> {
        let damaged = || BackupError::damaged(name);
        let intact =
            object.split_last_chunk().filter(|(rest, hash)| Fingerprint::digest(rest).0 == **hash);
        let parts = intact.and_then(|(rest, _)| rest.split_at_checked(FINGERPRINT_BYTES));
        let (fingerprint, encrypted) = parts.ok_or_else(damaged)?;
        self.find(&fingerprint.escape_ascii().to_string())?
            .decrypt(name, encrypted)
            .ok_or_else(damaged)
    }
}

pub(super) fn encrypt(key: &Cipher, name: &str, content: Vec<u8>) -> Bytes {
    let mut object = [key.fingerprint.as_bytes(), &key.encrypt(name, content)].concat();
    object.extend(Fingerprint::digest(&object).0);
    object.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_key_and_name_decrypt() {
        let [old, new] = ["a", "b"].map(|letter| letter.repeat(32));
        let keys = EncryptionKeys::new(&old).unwrap();
        let object = encrypt(&keys.first(), "1", b"private key".into());
        assert!(!object.windows(7).any(|part| part == b"private"));
        keys.replace(&format!("{new}\n{old}\n")).unwrap();
        assert_eq!(keys.decrypt("1", &object).unwrap(), b"private key");
        assert!(matches!(keys.decrypt("2", &object), Err(BackupError::Damaged { .. })));
        let keys = EncryptionKeys::new(&new).unwrap();
        assert!(matches!(keys.decrypt("1", &object), Err(BackupError::OtherKey { .. })));
        assert!(matches!(keys.decrypt("1", &object[1..]), Err(BackupError::Damaged { .. })));
        assert!(keys.replace("hunter2").is_err() && keys.replace("").is_err());
    }
}
