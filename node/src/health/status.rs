//! The responses of `/health/status`: the health of each component, in the format of the
//! Collector's `healthcheckv2` extension.
//!
//! The short response adds the fields of `/health`, the verbose one that extension's status of the
//! whole node.

use std::collections::BTreeMap;

use serde::Serialize;
use tributary_model::rfc3339;
use tributary_time::Timestamp;

use super::available;
use super::registry::{ComponentHealth, ComponentStatus, Health};

#[derive(Serialize)]
pub(super) struct Report {
    start_time: String,
    #[serde(flatten)]
    whole: Status,
    components: BTreeMap<String, Status>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
struct Status {
    healthy: bool,
    status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    status_time: String,
}

/// The short response of `/health/status`: the fields of `/health`, and the status of each
/// component.
#[derive(Serialize)]
pub(super) struct Brief {
    #[serde(flatten)]
    available: available::Report,
    healthy: bool,
    /// Whether the cores have acknowledged a batch of this process. Only an edge has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    delivered: Option<bool>,
    components: BTreeMap<String, Status>,
}

pub(super) fn brief(health: &Health) -> Brief {
    let Report { whole, components, .. } = report(health);
    let delivered = health.has_delivered();
    Brief { available: available::report(health), healthy: whole.healthy, delivered, components }
}

/// Builds the verbose response. The node's status is that of its first degraded component, if there
/// is one.
pub(super) fn report(health: &Health) -> Report {
    let components = health.check();
    let degraded = components.iter().find(|component| component.health != ComponentHealth::Ok);
    let whole = if health.is_stopping() {
        Status::new(false, "StatusStopping", None, health.now())
    } else if health.is_starting() {
        Status::new(false, "StatusStarting", None, health.since())
    } else if let Some(component) = degraded {
        Status::from_component(component)
    } else {
        let changes = components.iter().map(|component| component.since);
        let changed = changes.chain([health.since()]).max();
        Status::new(true, "StatusOK", None, changed.unwrap_or_default())
    };
    let components = components
        .iter()
        .map(|component| (component.name.clone(), Status::from_component(component)))
        .collect();
    Report { start_time: rfc3339::format(health.since()), whole, components }
}

impl Status {
    fn new(healthy: bool, status: &'static str, error: Option<String>, time: Timestamp) -> Self {
        Status { healthy, status, error, status_time: rfc3339::format(time) }
    }

    fn from_component(component: &ComponentStatus) -> Self {
        match &component.health {
            ComponentHealth::Ok => Status::new(true, "StatusOK", None, component.since),
            // Recoverable: the component still works, and may recover without a restart.
            ComponentHealth::Degraded { reason } => {
                let error = Some(reason.clone());
                Status::new(true, "StatusRecoverableError", error, component.since)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;
    use tributary_runtime::testing::ManualClock;

    use super::*;

    #[test]
    fn report_has_the_format_of_healthcheckv2() {
        let clock = Arc::new(ManualClock::at(Timestamp::from_ms(1_767_361_020_000)));
        let health = Health::new(clock.clone());
        let (disk, state) = tokio::sync::watch::channel(ComponentHealth::Ok);
        health.watch("disk", move || state.borrow().clone());
        health.watch("page", || ComponentHealth::Ok);
        let healthy =
            json!({"healthy": true, "status": "StatusOK", "status_time": "2026-01-02T13:37:00Z"});
        assert_eq!(
            serde_json::to_value(report(&health)).unwrap(),
            json!({
                "start_time": "2026-01-02T13:37:00Z",
                "healthy": true, "status": "StatusOK", "status_time": "2026-01-02T13:37:00Z",
                "components": {"disk": healthy, "page": healthy},
            })
        );
        clock.set(Timestamp::from_ms(1_767_361_021_000));
        disk.send_replace(ComponentHealth::degraded("is slow"));
        let slow = json!({
            "healthy": true, "status": "StatusRecoverableError", "error": "is slow",
            "status_time": "2026-01-02T13:37:01Z",
        });
        let found = serde_json::to_value(report(&health)).unwrap();
        assert_eq!(found["components"], json!({"disk": slow, "page": healthy}));
        assert_eq!((&found["status"], &found["error"]), (&slow["status"], &slow["error"]));
        let found = serde_json::to_value(brief(&health)).unwrap();
        assert_eq!(
            (&found["status"], &found["healthy"]),
            (&json!("Server available"), &json!(true))
        );
        assert_eq!((&found["uptime"], &found["components"]["disk"]), (&json!("1s"), &slow));
        health.stop();
        let found = serde_json::to_value(report(&health)).unwrap();
        assert_eq!(
            (&found["healthy"], &found["status"]),
            (&json!(false), &json!("StatusStopping"))
        );
        assert_eq!(found["components"]["disk"], slow);
        let found = serde_json::to_value(brief(&health)).unwrap();
        assert_eq!(
            (&found["status"], &found["healthy"]),
            (&json!("Server not available"), &json!(false))
        );
    }
}
