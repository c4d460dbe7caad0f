//! Values as text, in the formats of Prometheus.

pub(crate) mod duration;
pub(crate) mod escape;
pub mod rfc3339;
