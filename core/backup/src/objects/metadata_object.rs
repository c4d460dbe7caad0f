//! The content of a metadata object, before it is encrypted.

use tributary_access::stored::Stored;
use tributary_metadata::ClusterMetadata;
use tributary_model::codec::{Reader, Writer};
use tributary_tls::pki::CertificateAuthority;

/// Encodes the cluster metadata with the CA. `ca` is `None` for `tributary dev` on loopback, which
/// has no CA.
pub(crate) fn encode(metadata: &ClusterMetadata, ca: Option<&CertificateAuthority>) -> Vec<u8> {
    let mut w = Writer::new();
    w.bytes(&metadata.encode());
    if let Some(CertificateAuthority { certificate, key, cross_certificate }) = ca {
        w.str(certificate);
        w.str(key);
        w.str(cross_certificate);
    }
    w.into_bytes()
}

pub(crate) fn decode(content: &[u8]) -> Option<(ClusterMetadata, Option<CertificateAuthority>)> {
    let mut r = Reader::new(content);
    let metadata = Stored::decode(r.bytes().ok()?)?;
    if r.is_empty() {
        return Some((metadata, None));
    }
    let mut text = || r.str().ok().map(String::from);
    let ca =
        CertificateAuthority { certificate: text()?, key: text()?, cross_certificate: text()? };
    Some((metadata, Some(ca)))
}
