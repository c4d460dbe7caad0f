//! The handlers of the routes that only Tributary has.

pub(crate) mod admin;
pub(crate) mod audit;
pub(crate) mod cardinality;
pub(crate) mod changes;
pub(crate) mod cluster;
pub(crate) mod incidents;
pub(crate) mod regions;
pub(crate) mod rejections;
pub(crate) mod slos;
pub(crate) mod slow_queries;
