//! The nodes of the world.

mod core;
mod edge;
mod identities;
mod observed_service;
mod outage;

pub(crate) use self::core::{CoreLife, CoreNode};
pub(crate) use edge::{EdgeNode, GRACE, Life, SEGMENT_BYTES};
pub(crate) use identities::{CertificateAuthority, core_address};
pub(crate) use outage::{Machine, Outage};
