//! The path of a request into the edge: admission control, counting, and the response.

pub(crate) mod answer;
pub(crate) mod counting;
pub(crate) mod ingest;
pub(crate) mod pods;
pub(crate) mod rate_charge;
pub(crate) mod tenants;
pub(crate) mod traces;
pub(crate) mod walker_pool;
