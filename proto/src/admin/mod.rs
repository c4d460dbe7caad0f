//! The admin API, generated from `tributary/admin/v1/admin.proto`. The feature `grpc` adds its client and its server.

pub mod json;

pub use crate::generated::admin::v1::*;

impl std::fmt::Debug for NodeCredentials {
    /// Leaves the CA's private key out.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeCredentials").field("name", &self.name).finish_non_exhaustive()
    }
}
