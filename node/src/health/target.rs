//! The health of a probed target, according to its last probe.

use super::registry::ComponentHealth;
use crate::probe::{TargetHealth, TargetState};

/// The health of a probed target. One that was not probed yet counts as healthy, since the node has
/// just opened its ports.
pub fn target(target: &TargetState) -> ComponentHealth {
    match target.health {
        TargetHealth::Unknown | TargetHealth::Up => ComponentHealth::Ok,
        TargetHealth::Down => ComponentHealth::degraded(&target.last_error),
    }
}
