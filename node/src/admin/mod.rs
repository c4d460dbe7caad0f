//! The admin API: gRPC on port 7444, which listens on loopback only. `tributary ctl` uses it.

mod client;
mod cluster_json;
mod edges;
mod server;

pub use client::{
    AdminArgs, EdgeCommand, NodeCommand, ShardCommand, edge_command, node_command, shard_command,
    status,
};
pub(crate) use cluster_json::router as cluster_router;
pub(crate) use edges::{EdgeDirectory, router as edges_router};
pub(crate) use server::AdminService;
