//! The admin port, 7444: gRPC for `tributary ctl`, and for nodes that join or renew their
//! certificates. It also serves the core's release to new nodes. The handlers only convert: the
//! crate `control` decides.

pub(crate) mod archive;
mod login;
mod registration;
mod rules;
mod server;
mod status;

pub(crate) use server::{AdminService, required_permission};
pub(crate) use status::status;
