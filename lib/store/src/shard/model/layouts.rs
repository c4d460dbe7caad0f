//! The bucket layouts that the tenants of a shard have used.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_model::{Layout, LayoutId, Tenant};

/// Every layout that a shard's groups have used, by tenant and layout id.
pub(crate) type Layouts = BTreeMap<(Tenant, LayoutId), Arc<Layout>>;
