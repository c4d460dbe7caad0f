//! What clients hold for the cores: encrypted, so that they can neither read nor change it.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use oauth2::{PkceCodeVerifier, RefreshToken, StandardDeviceAuthorizationResponse};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tributary_access::{Cipher, Fingerprint, Principal};
use tributary_time::Timestamp;

use crate::options::Options;

const MAX_SEALED_BYTES: usize = 16 << 10;

#[derive(Serialize, Deserialize)]
pub(crate) struct User {
    /// The provider's permanent id of the user.
    pub(crate) subject: String,
    pub(crate) name: String,
    /// The user's groups, limited to those that the configuration names.
    pub(crate) groups: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Session {
    pub(crate) user: User,
    #[serde(rename = "began_ms")]
    pub(crate) began: Timestamp,
    /// When the provider has last confirmed the user and the groups.
    #[serde(rename = "checked_ms")]
    pub(crate) checked: Timestamp,
    pub(crate) refresh_token: Option<RefreshToken>,
}

/// A sign-in of the web UI, while the browser is at the provider.
#[derive(Serialize, Deserialize)]
pub(crate) struct CodeFlow {
    pub(crate) state: String,
    pub(crate) nonce: String,
    pub(crate) verifier: PkceCodeVerifier,
    pub(crate) return_to: String,
    #[serde(rename = "began_ms")]
    pub(crate) began: Timestamp,
}

pub(crate) trait Sealed: Serialize + DeserializeOwned {
    /// The prefix of the sealed text. It is also an input of the encryption, so one kind of value
    /// cannot pass for another.
    const PREFIX: &'static str;

    fn seal(&self, cipher: &Cipher) -> String {
        let json = serde_json::to_vec(self).expect("its keys are strings");
        Self::PREFIX.to_owned() + &BASE64_URL_SAFE_NO_PAD.encode(cipher.encrypt(Self::PREFIX, json))
    }

    fn open(sealed: &str, cipher: &Cipher) -> Option<Self> {
        let text =
            sealed.strip_prefix(Self::PREFIX).filter(|text| text.len() <= MAX_SEALED_BYTES)?;
        let json = cipher.decrypt(Self::PREFIX, &BASE64_URL_SAFE_NO_PAD.decode(text).ok()?)?;
        serde_json::from_slice(&json).ok()
    }
}

impl Sealed for Session {
    const PREFIX: &'static str = "trbs_";
}

impl Sealed for CodeFlow {
    const PREFIX: &'static str = "trbc_";
}

impl Sealed for StandardDeviceAuthorizationResponse {
    const PREFIX: &'static str = "trbd_";
}

impl User {
    pub(crate) fn id(&self) -> Fingerprint {
        Fingerprint::digest(&self.subject)
    }

    /// Returns the user as a principal with the roles of their groups. Its name includes the
    /// subject, the provider's permanent id of the user, since at many providers users can change
    /// their name and email address.
    pub(crate) fn principal(&self, options: &Options, expires: Timestamp) -> Principal {
        let roles = self.groups.iter().filter_map(|group| options.groups.get(group)).flatten();
        let subject = self.subject.escape_debug().to_string();
        let name = format!("user:{} ({subject:.100})", self.name);
        Principal { name, roles: roles.cloned().collect(), expires }
    }
}

impl Session {
    /// The time after which the session cannot be refreshed.
    pub(crate) fn ends(&self, options: &Options) -> Timestamp {
        self.began + options.session_lifetime
    }

    pub(crate) fn principal(&self, options: &Options) -> Principal {
        self.user.principal(options, self.ends(options).min(self.checked + options.max_age))
    }
}
