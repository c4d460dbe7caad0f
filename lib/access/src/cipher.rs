//! Authenticated encryption with ChaCha20-Poly1305, under a key that is derived from a secret.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use tributary_model::codec::hex;

#[derive(Clone)]
pub struct Cipher {
    key: LessSafeKey,
    /// 16 hexadecimal digits, which distinguish secrets without revealing them.
    pub fingerprint: String,
}

impl Cipher {
    /// Derives a cipher from a secret. The secret is not stretched as a password would be, so it
    /// has to be random.
    pub fn new(secret: &str) -> Self {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        let [key, fingerprint] =
            ["encryption", "fingerprint"].map(|purpose| hmac::sign(&secret, purpose.as_bytes()));
        let key = UnboundKey::new(&CHACHA20_POLY1305, key.as_ref()).expect("both have 256 bits");
        Cipher { key: LessSafeKey::new(key), fingerprint: hex(&fingerprint.as_ref()[..8]) }
    }

    /// Encrypts `content` with a random nonce. The result can be decrypted only under the same
    /// `name`, so that one encrypted object cannot be substituted for another.
    pub fn encrypt(&self, name: &str, mut content: Vec<u8>) -> Vec<u8> {
        let nonce: [u8; NONCE_LEN] = rand::random();
        let unique = Nonce::assume_unique_for_key(nonce);
        let sealed = self.key.seal_in_place_append_tag(unique, Aad::from(name), &mut content);
        sealed.expect("the content is shorter than 256 GiB");
        content.extend(nonce);
        content
    }

    pub fn decrypt(&self, name: &str, encrypted: &[u8]) -> Option<Vec<u8>> {
        let (sealed, nonce) = encrypted.split_last_chunk()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let mut content = sealed.to_vec();
        Some(self.key.open_in_place(nonce, Aad::from(name), &mut content).ok()?.to_vec())
    }
}
