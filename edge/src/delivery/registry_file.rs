//! The file `TENANTS` of an edge's data folder: the last tenant registry that the edge has
//! received, so that it knows the API keys after a start without a core.

use bytes::Bytes;
use tracing::warn;
use tributary_access::TenantRegistry;
use tributary_disk::Files;
use tributary_model::EdgeScope;

const FILE: &str = "TENANTS";

/// Reads the saved tenant registry. Returns `None` if the file is missing or damaged, since the
/// cores send the registry again.
pub(crate) async fn load(files: &dyn Files) -> tributary_disk::Result<Option<TenantRegistry>> {
    let Some(stored) = files.read(FILE).await? else { return Ok(None) };
    let tenant_registry = TenantRegistry::decode_known(&stored);
    if tenant_registry.is_none() {
        warn!("the file {FILE} is damaged, so the edge knows no API keys until it reaches a core");
    }
    Ok(tenant_registry)
}

/// Returns the edge's scope from the tenant registry that it has saved last, if there is one.
pub async fn saved_scope(files: &dyn Files) -> tributary_disk::Result<Option<EdgeScope>> {
    Ok(load(files).await?.and_then(|tenant_registry| tenant_registry.edge_scope))
}

/// Saves the tenant registry exactly as a core has encoded it, including fields that the edge will
/// know only after its upgrade.
pub(crate) async fn save(files: &dyn Files, encoded: Bytes) -> tributary_disk::Result<()> {
    files.replace(FILE, encoded).await
}
