//! Starts to follow the pods, whose attributes the edges add to their spans.

use std::sync::Arc;

use tributary_edge::Pods;
use tributary_runtime::TaskGroup;

use super::api::{self, ApiError, connect};
use crate::health::Health;

/// Starts to watch the pods and returns their table, if `kubernetes.attributes` is set. The node is
/// not ready until it knows them.
pub(crate) fn watch_pods(
    config: &tributary_config::Kubernetes,
    health: &Health,
    stage: &mut TaskGroup,
) -> Result<Option<Arc<Pods>>, ApiError> {
    if !config.attributes {
        return Ok(None);
    }
    let pods = Arc::new(Pods::default());
    let not_ready = health.not_ready("pods", "the node does not know the pods yet: see its log");
    let watch = api::watch_pods(connect()?, pods.clone(), Box::new(not_ready));
    stage.spawn_endless("the watch of pods", watch);
    Ok(Some(pods))
}
