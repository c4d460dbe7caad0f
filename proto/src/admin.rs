//! The admin API, generated from `tributary/admin/v1/admin.proto`. The feature `grpc` adds its client and its server.

pub use crate::generated::admin::v1::*;
