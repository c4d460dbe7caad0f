//! The setting `memory`, and the budgets that derive from it.
//!
//! ```text
//! Memory (the setting) + Machine + Role ─▶ a number of bytes ─▶ Budgets
//! ```

mod budgets;
mod setting;

pub use budgets::{Budgets, MIN_LINK_BYTES};
pub use setting::{Machine, Memory, Role};
