//! The handlers of the routes that Prometheus has too.

pub(crate) mod cardinality;
pub(crate) mod delete;
pub(crate) mod discover;
pub(crate) mod exemplars;
pub(crate) mod federate;
pub(crate) mod label_name;
pub(crate) mod metadata;
pub(crate) mod query;
pub(crate) mod ruler;
pub(crate) mod rules;
pub(crate) mod rules_json;
mod stats;
pub(crate) mod status;
pub(crate) mod syntax;
pub(crate) mod targets;
pub(crate) mod tsdb;
