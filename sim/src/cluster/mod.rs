//! The nodes of the world.

mod core;
mod edge;
mod identities;
mod observed_service;
mod outage;

pub(crate) use edge::{EdgeNode, GRACE, Life};
pub(crate) use identities::{CertificateAuthority, core_address};
pub(crate) use outage::{Machine, Outage};

pub(crate) use self::core::{CoreLife, CoreNode};
