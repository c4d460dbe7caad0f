//! Once the cluster is idle, each aggregate equals the sum of its members in every window, although
//! they have reached different shards in different batches.

use std::collections::BTreeMap;

use tributary_model::{Delta, DeltaSet, Group, LayoutId, Tenant, WindowEnd};
use tributary_store::View;

use crate::invariants::{AllowedLosses, Violation, stays_readable, violated};

/// Checks that each aggregate is the sum of its members. `views` has one replica of each shard.
/// Regions with a loss are skipped, since it may have hit an aggregate and not its members.
pub(crate) async fn aggregates_are_sums(
    views: &[View],
    allowed_losses: &AllowedLosses,
) -> Result<(), Violation> {
    let mut content = DeltaSet::default();
    for view in views {
        content.merge(view.content().await.map_err(|error| stays_readable(view.shard(), &error))?);
    }
    let summed = content.clone().with_aggregates();
    let held = windows_of(&content);
    let expected = windows_of(&summed);
    let mut intact = held.keys().chain(expected.keys()).filter(|(_, _, group, _)| {
        allowed_losses.is_intact(group.external.get("region").unwrap_or_default())
    });
    match intact.find(|key| held.get(*key) != expected.get(*key)) {
        None => Ok(()),
        Some(key) => violated(
            "aggregates are the sums of their members",
            format!(
                "{key:?} has {:?}, and its members have {:?}",
                held.get(key),
                expected.get(key)
            ),
        ),
    }
}

fn windows_of(content: &DeltaSet) -> BTreeMap<(&Tenant, LayoutId, &Group, WindowEnd), &Delta> {
    let mut windows = BTreeMap::new();
    for (tenant, tenant_content) in &content.tenants {
        for (layout, layout_content) in &tenant_content.layouts {
            for group_content in layout_content.groups.values() {
                for (end, delta) in &group_content.windows {
                    windows.insert((tenant, *layout, &group_content.group, *end), delta);
                }
            }
        }
    }
    windows
}
