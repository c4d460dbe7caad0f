//! The binary operators.

pub(super) mod many_to_one;
pub(super) mod matches;
pub(super) mod set;
pub(super) mod vector_match;
pub(super) mod with_scalar;
