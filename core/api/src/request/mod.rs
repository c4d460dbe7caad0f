//! The parts that all handlers share: admission, parameters, and the formats of responses and
//! errors.

pub(crate) mod admission;
pub(crate) mod admit;
mod ctl;
pub(crate) mod envelope;
pub(crate) mod error;
pub(crate) mod origin;
pub(crate) mod params;
pub(crate) mod pieces;
pub(crate) mod response_cache;
pub(crate) mod sending;
pub(crate) mod tenant_api;
pub(crate) mod units;
