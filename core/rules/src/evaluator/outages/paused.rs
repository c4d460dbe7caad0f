//! Keeps the outages that paused rules have not been evaluated again for.
//!
//! The rules that go on heal an outage as usual, and then forget it. So a pause begins with a copy
//! of the outages, and ends by adding that copy to them again.

use super::earliest;
use crate::cluster::document::{Kind, pack};
use crate::cluster::pauses::Pauses;
use crate::evaluator::context::Context;
use crate::evaluator::role::Deposed;

/// The name in the key of the copy.
const PAUSED: &str = "paused";

/// Makes the copy, or adds it back. No task of the tenant may run yet.
pub(in crate::evaluator) async fn follow_pauses(context: &Context) -> Result<(), Deposed> {
    let Context { rules, tenant, role, .. } = context;
    let key = Kind::Outages.key(tenant, PAUSED);
    let kept = rules.saved_outages(&key);
    let mut outages = context.outages.lock().await;
    if context.pauses != Pauses::default() {
        let unhealed = earliest([kept.clone(), outages.clone(), rules.healing(tenant).outages]);
        if unhealed != kept {
            role.save([(key, Some(pack(&unhealed)))].into()).await?;
        }
    } else if !kept.is_empty() {
        *outages = earliest([kept, outages.clone()]);
        let restored = (Kind::Outages.key(tenant, ""), Some(pack(&*outages)));
        role.save([restored, (key, None)].into()).await?;
    }
    Ok(())
}
