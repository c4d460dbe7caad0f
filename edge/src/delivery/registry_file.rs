//! The file `TENANTS` of an edge's data folder: the last tenant registry that the edge has received, so that it knows the API keys
//! after a start without a core. The first line is a checksum, and the rest is JSON.

use bytes::Bytes;
use tracing::warn;
use tributary_access::{Fingerprint, TenantRegistry};
use tributary_journal::disk::{self, Files};

const FILE: &str = "TENANTS";

/// A damaged file counts as missing, since the cores send the tenant registry again.
pub(crate) async fn load(files: &dyn Files) -> disk::Result<Option<TenantRegistry>> {
    let Some(stored) = files.read(FILE).await? else { return Ok(None) };
    let parts = str::from_utf8(&stored).ok().and_then(|text| text.split_once('\n'));
    let sound = parts.filter(|(checksum, json)| *checksum == Fingerprint::of(json).to_string());
    let tenant_registry = sound.and_then(|(_, json)| serde_json::from_str(json).ok());
    if tenant_registry.is_none() {
        warn!("the file {FILE} is damaged, so the edge knows no API keys until it reaches a core");
    }
    Ok(tenant_registry)
}

pub(crate) async fn save(files: &dyn Files, tenant_registry: &TenantRegistry) -> disk::Result<()> {
    let json = serde_json::to_string(tenant_registry).expect("text and numbers can be encoded");
    files.replace(FILE, Bytes::from(format!("{}\n{json}", Fingerprint::of(&json)))).await
}
