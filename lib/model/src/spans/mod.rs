//! Span metrics: groups, windows, deltas and exemplars, and the names under which they are read.

pub(crate) mod aggregate;
pub(crate) mod amount;
pub(crate) mod attribute_sum;
pub(crate) mod delta;
pub(crate) mod exemplar;
pub(crate) mod family;
pub(crate) mod field;
pub(crate) mod grid;
pub(crate) mod group;
pub(crate) mod layout;
pub(crate) mod limited_label;
pub(crate) mod model_calls;
pub(crate) mod naming;
pub(crate) mod prices;
pub(crate) mod sampling;
pub(crate) mod span_processing;
pub(crate) mod tail_sampling;
pub(crate) mod threshold;
pub(crate) mod views;
pub(crate) mod window;
