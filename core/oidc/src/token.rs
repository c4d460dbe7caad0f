//! Checks the tokens that the provider has signed, and reads their claims.

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{DecodingKey, Header, Validation};
use serde_json::Value;
use tributary_time::{Millis, Timestamp};

use crate::error::{Result, SignInError};
use crate::options::Options;
use crate::session::User;
use crate::signatures;

const MAX_TOKEN_BYTES: usize = 32 << 10;
/// The values of the header `typ` in access tokens and ID tokens.
const TOKEN_TYPES: [&str; 4] = ["jwt", "jose", "at+jwt", "id_token+jwt"];
const MAX_KEYS: usize = 64;
/// How far the provider's clock may be ahead of this core's.
const LEEWAY: Millis = Millis::MINUTE;

/// The provider's public keys, each with its id.
pub(crate) struct SigningKeys(Vec<(Option<String>, DecodingKey)>);

pub(crate) struct Claims(pub(crate) Value);

/// Parses the header of a JWT without verifying it. Returns `None` unless the text has the form of
/// a signed token.
pub(crate) fn parse_header(token: &str) -> Option<Header> {
    if token.len() > MAX_TOKEN_BYTES {
        return None;
    }
    jsonwebtoken::decode_header(token).ok()
}

impl SigningKeys {
    /// Reads a JSON Web Key Set, without the keys for encryption and those of unknown kinds.
    pub(crate) fn new(set: &Value) -> Self {
        signatures::install();
        let key = |value: &Value| {
            let key: Jwk = serde_json::from_value(value.clone()).ok()?;
            let decoded = DecodingKey::from_jwk(&key).ok()?;
            let signs = matches!(key.common.public_key_use, None | Some(PublicKeyUse::Signature));
            signs.then_some((key.common.key_id, decoded))
        };
        SigningKeys(
            set["keys"].as_array().into_iter().flatten().filter_map(key).take(MAX_KEYS).collect(),
        )
    }

    /// Finds the key that a token's header names. A token may lack the id of its key if the
    /// provider has only one.
    pub(crate) fn find(&self, header: &Header) -> Option<&DecodingKey> {
        let is_implied = header.kid.is_none() && self.0.len() == 1;
        self.0.iter().find(|(id, _)| *id == header.kid || is_implied).map(|(_, key)| key)
    }

    pub(crate) fn verify(
        &self,
        token: &str,
        audiences: &[String],
        options: &Options,
        now: Timestamp,
    ) -> Result<Claims> {
        let refused = |problem| SignInError::Refused(format!("the token {problem}"));
        let header = parse_header(token).ok_or_else(|| refused("is not a signed JWT"))?;
        let key = self.find(&header).ok_or_else(|| refused("names no key of the provider"))?;
        let mut validation = Validation::new(header.alg);
        validation.set_audience(audiences);
        validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
        validation.validate_nbf = true;
        validation.leeway = LEEWAY.to_duration().as_secs();
        let decoded = jsonwebtoken::decode(token, key, &validation).map_err(|error| {
            refused(match error.kind() {
                ErrorKind::InvalidAudience => "is for an audience that oidc.audiences lacks",
                ErrorKind::ExpiredSignature => "has expired",
                ErrorKind::ImmatureSignature => "is not valid yet",
                _ => "has a wrong signature, or lacks one of the claims exp, iss, aud and sub",
            })
        });
        let claims = Claims(decoded?.claims);
        if claims.text("iss") != options.issuer {
            Err(refused("is from another issuer than oidc.issuer"))
        } else if !is_credential(&header, &claims) {
            Err(refused("is neither an access token nor an ID token"))
        } else if claims.text("sub").is_empty() {
            Err(refused("names no user"))
        } else if claims.time("iat") > now + LEEWAY {
            Err(refused("is not valid yet"))
        } else if claims.expires(options) <= now {
            Err(refused("has expired, or is older than oidc.max_age"))
        } else {
            Ok(claims)
        }
    }
}

/// Whether a token is an access token or an ID token. Providers sign other tokens with the same
/// key, such as those that announce a sign-out.
fn is_credential(header: &Header, claims: &Claims) -> bool {
    let kind = header.typ.as_deref().unwrap_or("jwt").to_ascii_lowercase();
    TOKEN_TYPES.contains(&kind.trim_start_matches("application/"))
        && claims.0.get("events").is_none()
        && !["Refresh", "Offline"].contains(&claims.text("typ"))
}

impl Claims {
    /// Returns the value of a string claim, or an empty string if it is missing.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.0[name].as_str().unwrap_or_default()
    }

    pub(crate) fn expires(&self, options: &Options) -> Timestamp {
        self.time("exp").min(self.time("iat").saturating_add(options.max_age))
    }

    /// The claim with the groups. Its name may be a path, such as `realm_access.roles`.
    pub(crate) fn groups(&self, options: &Options) -> Option<&Value> {
        let name = &options.groups_claim;
        // At many providers, users can enter any address.
        if name == "email" && self.0["email_verified"] != true {
            return None;
        }
        self.0.get(name).or_else(|| name.split('.').try_fold(&self.0, |value, key| value.get(key)))
    }

    /// Returns the user that the claims describe. Fails unless the user is in one of the configured
    /// groups.
    pub(crate) fn user(&self, options: &Options) -> Result<User> {
        let claim = self.groups(options).unwrap_or(&Value::Null);
        let listed = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
        let groups = options.groups.keys().filter(|group| listed.iter().any(|own| own == *group));
        let groups: Vec<_> = groups.cloned().collect();
        let name = self.name();
        if groups.is_empty() {
            let problem =
                if claim.is_null() { "is missing" } else { "has no group of oidc.groups" };
            let claim = &options.groups_claim;
            return Err(SignInError::Refused(format!(
                "{name} has no access, since the claim {claim} {problem}: ask an operator"
            )));
        }
        Ok(User { subject: self.text("sub").into(), name, groups })
    }

    /// Returns the user's display name: the email address, the user name or the subject. It has no
    /// characters with which a user could imitate another one's id in the audit log.
    fn name(&self) -> String {
        let email = if self.0["email_verified"] == false { "" } else { self.text("email") };
        let name =
            [email, self.text("preferred_username")].into_iter().find(|name| !name.is_empty());
        name.unwrap_or(self.text("sub"))
            .chars()
            .map(|c| if c.is_alphanumeric() || "@.+-".contains(c) { c } else { '_' })
            .take(100)
            .collect()
    }

    fn time(&self, name: &str) -> Timestamp {
        Timestamp::from_ms((1000.0 * self.0[name].as_f64().unwrap_or(0.0)) as i64)
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
    use ring::signature::{Ed25519KeyPair, KeyPair};
    use serde_json::json;

    use super::*;

    /// The groups of a valid token in which one claim is replaced. The provider's key has the seed
    /// 1.
    fn groups_with(claim: &str, value: Value, algorithm: &str, seed: u8) -> Result<Vec<String>> {
        let key = |seed| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap();
        let x = BASE64.encode(key(1).public_key());
        let keys =
            SigningKeys::new(&json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": x }] }));
        let now = jsonwebtoken::get_current_timestamp() as i64;
        let mut claims =
            json!({ "iss": "idp", "aud": "app", "sub": "1", "iat": now, "exp": now + 3600 });
        claims["realm"] = json!({ "roles": ["shop", "other"] });
        claims[claim] = value.as_i64().map_or(value, |seconds| json!(now + seconds));
        let parts = [json!({ "alg": algorithm }), claims];
        let signed = parts.map(|part| BASE64.encode(part.to_string())).join(".");
        let token = format!("{signed}.{}", BASE64.encode(key(seed).sign(signed.as_bytes())));
        let options = &Options {
            issuer: "idp".into(),
            groups_claim: "realm.roles".into(),
            groups: ["shop", "ops"].map(|group| (group.into(), Vec::new())).into(),
            max_age: Millis::from_secs(900),
            ..Options::default()
        };
        let verified = keys.verify(&token, &["app".into()], options, Timestamp::from_secs(now))?;
        Ok(verified.user(options)?.groups)
    }

    #[test]
    fn only_a_fresh_token_of_the_provider_for_a_listed_audience_is_accepted() {
        assert_eq!(groups_with("iat", json!(-899), "EdDSA", 1).unwrap(), ["shop"]);
        for (algorithm, seed) in [("EdDSA", 2), ("none", 1), ("HS256", 1), ("RS256", 1)] {
            assert!(groups_with("iat", json!(0), algorithm, seed).is_err(), "{algorithm}");
        }
        let wrong = json!({
            "iat": [-900, 100, null],
            "exp": [0, null, "never"],
            "nbf": [100],
            "iss": ["idp/", ["idp"], null],
            "aud": ["other", [], true, null],
            "sub": ["", null],
            "events": [{}],
            "typ": ["Refresh"],
            "realm": [null, { "roles": "Shop" }],
        });
        for (claim, values) in wrong.as_object().unwrap() {
            for value in values.as_array().unwrap() {
                assert!(groups_with(claim, value.clone(), "EdDSA", 1).is_err(), "{claim}: {value}");
            }
        }
    }
}
