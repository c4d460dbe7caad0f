//! The health port, which responds before a node has joined its cluster and until it has stopped.

use std::sync::Arc;

use anyhow::Result;
use tributary_http as http;
use tributary_runtime::{SystemClock, TaskGroup};

use super::ports::{Ports, listen};
use crate::health::{self, Health};

/// The server of the health port, with the health that it reports. The port closes when this is
/// dropped.
pub(crate) struct HealthPort {
    pub(crate) health: Health,
    server: TaskGroup,
}

impl HealthPort {
    pub(crate) async fn open(ports: &Ports) -> Result<Self> {
        let listeners = listen(ports.health, "health").await?;
        let health = Health::new(Arc::new(SystemClock));
        health.set_starting(true);
        let router = health::routes(health.clone()).into_unguarded();
        let mut server = TaskGroup::default();
        server.spawn("the health port", |shutdown| {
            http::serve(listeners, router, http::Options::default(), shutdown)
        });
        Ok(HealthPort { health, server })
    }

    /// Waits until the port's task fails.
    pub(crate) async fn failed(&self) -> anyhow::Error {
        self.server.failed().await.into()
    }
}
