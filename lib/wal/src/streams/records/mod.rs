//! The records that a log of streams writes, and their encoding.

pub(super) mod batch_end;
pub(super) mod item;
pub(super) mod location;
pub(super) mod record_kind;
pub(super) mod table;
pub(super) mod wire;
