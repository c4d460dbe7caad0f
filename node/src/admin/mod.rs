//! The admin API: gRPC on port 7444, which listens on loopback only. `tributary ctl` uses it.

pub(crate) mod cluster_json;
pub(crate) mod edges;
mod server;

pub(crate) use cluster_json::router as cluster_router;
pub(crate) use edges::{EdgeDirectory, router as edges_router};
pub(crate) use server::AdminService;
