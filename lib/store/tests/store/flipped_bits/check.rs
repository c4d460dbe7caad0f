//! Checks that all read results are correct, unless the shard has failed.

use tributary_model::{Naming, Tenant};
use tributary_store::GroupSelector;
use tributary_time::Timestamp;

use crate::flipped_bits::fixture::{GroupResult, Running, SentData};
use crate::support::{everything, since};

/// Returns whether the shard can be read, or an error if a result is wrong.
pub(crate) async fn check(
    running: &Running,
    sent: &SentData,
    from: Timestamp,
) -> Result<bool, String> {
    let tenant = Tenant::default();
    let Some(view) = running.handle.views().pop() else { return Ok(false) };
    let groups = view.group_histories(&tenant, &sent.ids(), since(from), &everything()).await;
    let series = view.samples(&tenant, &sent.series(), from, Timestamp::MAX).await;
    let exemplars = view.exemplars(&tenant, &sent.ids(), from, Timestamp::MAX).await;
    let found = view
        .find_groups(&tenant, &GroupSelector::new(&[], &Naming::default()), since(Timestamp::EPOCH))
        .await;
    let (Ok(groups), Ok(series), Ok(exemplars), Ok(found)) = (groups, series, exemplars, found)
    else {
        return Ok(false);
    };
    for (number, (history, expected)) in groups.into_iter().zip(sent.expected(from)).enumerate() {
        let mut found: GroupResult = Default::default();
        for layout_history in history.layouts.into_values() {
            found.0 = (layout_history.opening.count, layout_history.opening.sum);
            found.1 = layout_history.windows.deltas().collect();
        }
        if found != expected {
            let describe =
                |(opening, windows): &GroupResult| format!("{opening:?}, {}", windows.len());
            return Err(format!(
                "group {number} has {}, not {}",
                describe(&found),
                describe(&expected)
            ));
        }
    }
    for (number, (points, expected)) in
        series.into_iter().zip(sent.expected_points(from)).enumerate()
    {
        if points.iter().cloned().collect::<std::collections::BTreeMap<_, _>>() != expected {
            return Err(format!("series {number} has {} points", points.len()));
        }
    }
    for (id, found) in sent.ids().iter().zip(exemplars) {
        let mut expected = sent.exemplars[id].clone();
        expected.retain(|minute| minute > from);
        if found != expected {
            return Err(format!("group {id} has {} exemplars", found.len()));
        }
    }
    if found.len() != sent.ids().len() {
        return Err(format!("{} groups are found", found.len()));
    }
    Ok(true)
}
