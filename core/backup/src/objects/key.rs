//! The key that encrypts the cluster metadata, and with it the CA's private key.

use bytes::Bytes;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use tributary_model::codec::hex;

use crate::error::{BackupError, Result};

/// The shortest secret, in characters. It is not stretched as a password would be, so it has to be
/// random.
const LEAST_CHARACTERS: usize = 32;

#[derive(Clone)]
pub struct EncryptionKey {
    key: LessSafeKey,
    /// A fingerprint that distinguishes encryption keys without revealing them.
    pub(crate) fingerprint: String,
}

impl EncryptionKey {
    pub fn new(secret: &str) -> Result<Self> {
        if secret.len() < LEAST_CHARACTERS {
            return Err(BackupError::ShortKey { least: LEAST_CHARACTERS });
        }
        let secret = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        let [key, fingerprint] =
            ["encryption", "fingerprint"].map(|purpose| hmac::sign(&secret, purpose.as_bytes()));
        let key = UnboundKey::new(&CHACHA20_POLY1305, key.as_ref()).expect("both have 256 bits");
        Ok(EncryptionKey {
            key: LessSafeKey::new(key),
            fingerprint: hex(&fingerprint.as_ref()[..8]),
        })
    }

    /// The result can be decrypted only under the same `name`, so that one object cannot stand in
    /// for another.
    pub(crate) fn encrypt(&self, name: &str, mut content: Vec<u8>) -> Bytes {
        let nonce: [u8; NONCE_LEN] = rand::random();
        self.key
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(name),
                &mut content,
            )
            .expect("the content is shorter than 256 GiB");
        content.extend(nonce);
        content.into()
    }

    pub(crate) fn decrypt(&self, name: &str, encrypted: &[u8]) -> Option<Vec<u8>> {
        let (sealed, nonce) = encrypted.split_last_chunk()?;
        let mut content = sealed.to_vec();
        let opened = self.key.open_in_place(
            Nonce::assume_unique_for_key(*nonce),
            Aad::from(name),
            &mut content,
        );
        Some(opened.ok()?.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_key_and_name_decrypt() {
        let [key, other] = ["a", "b"].map(|letter| EncryptionKey::new(&letter.repeat(32)).unwrap());
        let encrypted = key.encrypt("metadata/1", b"private key".into());
        assert!(!encrypted.windows(7).any(|part| part == b"private"));
        assert_eq!(key.decrypt("metadata/1", &encrypted).unwrap(), b"private key");
        assert_eq!(key.decrypt("metadata/2", &encrypted), None);
        assert_eq!(other.decrypt("metadata/1", &encrypted), None);
        assert!(EncryptionKey::new("hunter2").is_err());
    }
}
