//! The admin port, 7444: gRPC for `tributary ctl`, and for nodes that join or renew their certificates. It also serves
//! the core's release to new nodes.

pub(crate) mod archive;
mod changes;
mod keys;
mod registration;
mod rollout;
mod rules;
mod server;
mod tenants;
mod tokens;

pub(crate) use keys::put_operator_key;
pub(crate) use server::{AdminService, permission_of};
pub(crate) use tenants::TenantAdmin;
