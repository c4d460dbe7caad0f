//! The URL of a bucket, with the prefix inside it.

use std::fmt;
use std::str::FromStr;

use url::Url;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketUrl(pub(crate) Url);

impl BucketUrl {
    /// The description of a valid URL, for error messages.
    pub const ACCEPTED: &str = "a URL such as s3://bucket/prefix, gs://bucket/prefix, az://container/prefix or file:///folder, \
                                with no other parameters than endpoint (which begins with https:// or http://), region (S3) \
                                and account (Azure)";

    pub(crate) fn parameter(&self, name: &str) -> Option<String> {
        self.0.query_pairs().find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
    }
}

impl FromStr for BucketUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let url = Url::parse(text).map_err(|_| Self::ACCEPTED)?;
        let parameters: &[&str] = match (url.scheme(), url.host_str()) {
            ("s3", Some(_)) => &["endpoint", "region"],
            ("gs", Some(_)) => &["endpoint"],
            ("az", Some(_)) => &["endpoint", "account"],
            ("file", None) if text.starts_with("file:///") => &[],
            _ => return Err(Self::ACCEPTED),
        };
        let is_valid = url.username().is_empty()
            && url.password().is_none()
            && url.query_pairs().all(|(name, value)| {
                let is_valid = if name == "endpoint" { is_endpoint } else { is_name };
                parameters.contains(&&*name) && is_valid(&value)
            });
        if !is_valid {
            return Err(Self::ACCEPTED);
        }
        Ok(BucketUrl(url))
    }
}

/// Whether `text` is a well-formed HTTP or HTTPS URL. `object_store` panics at its first request if
/// an endpoint, or a name that becomes part of one, is malformed.
pub(crate) fn is_endpoint(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._~:/[]".contains(c);
    (text.starts_with("https://") || text.starts_with("http://"))
        && text.chars().all(is_allowed)
        && Url::parse(text).is_ok()
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
}

impl fmt::Display for BucketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_bucket_and_holds_no_secret() {
        for valid in [
            "s3://metrics/prod?endpoint=http://minio:9000&region=eu-west-1",
            "gs://metrics",
            "az://metrics/prod?account=platform",
            "file:///mnt/backups",
        ] {
            assert_eq!(valid.parse::<BucketUrl>().unwrap().to_string(), valid);
        }
        for invalid in [
            "/mnt/backups",
            "file://mnt/backups",
            "file:backups",
            "s3:///prod",
            "https://metrics.example",
            "s3://id:secret@metrics",
            "s3://metrics?endpoint=https://id:secret@minio",
            "s3://metrics?secret_access_key=secret",
            "s3://metrics?endpoint=127.0.0.1:9000",
            "s3://metrics?endpoint=minio:9000",
            "s3://metrics?region=eu west",
        ] {
            assert!(invalid.parse::<BucketUrl>().is_err(), "{invalid}");
        }
    }
}
