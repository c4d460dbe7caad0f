//! A node's requests to the Kubernetes API.
//!
//! - [`Installation`] is one Helm release. It says who a joining pod is, and holds the ConfigMap
//!   that publishes the cluster's CA.
//! - [`watch_pods`] keeps the table of pods from which an edge takes Kubernetes attributes.

mod api;
mod installation;
mod pod_watch;

pub use api::{ApiError, connect};
pub use installation::{Installation, ReviewedPod};
pub use pod_watch::watch_pods;
