//! The edges that run in a process.

use std::sync::Arc;

use tributary_admin_proto::EdgeStatus;
use tributary_edge::{EdgeHandle, Pods};

use crate::scrape;

/// What the edges of a process share, and what the API and port 8889 show of them.
pub(crate) struct LocalEdges {
    pods: Option<Arc<Pods>>,
    scraped: scrape::Edges,
    statuses: Vec<EdgeStatus>,
}

impl LocalEdges {
    pub(super) fn new(pods: Option<Arc<Pods>>) -> Self {
        LocalEdges { pods, scraped: scrape::Edges::default(), statuses: Vec::new() }
    }

    pub(super) fn add(&mut self, name: &str, edge: &EdgeHandle) {
        self.scraped.add(edge);
        self.statuses.push(EdgeStatus {
            name: name.into(),
            id: edge.id().to_string(),
            region: edge.config().external.get("region").unwrap_or_default().into(),
            is_connected: true,
            ..EdgeStatus::default()
        });
    }

    /// The pods of the Kubernetes cluster, if spans get their attributes.
    pub(super) fn pods(&self) -> Option<Arc<Pods>> {
        self.pods.clone()
    }

    pub(crate) fn scraped(&self) -> scrape::Edges {
        self.scraped.clone()
    }

    pub(crate) fn statuses(&self) -> Vec<EdgeStatus> {
        self.statuses.clone()
    }
}
