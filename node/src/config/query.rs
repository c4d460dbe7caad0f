//! The section `query`: the limits of queries.

use super::checks::Checks;
use super::size::Size;
use super::yaml::section;

section! {
    /// Limits of queries.
    pub struct Query {
        /// Memory of all queries together. Large queries wait for each other to stay within it. One may have half of it. Rules
        /// always get up to half of it, however much other queries use.
        pub memory: Size = Size::gib(1),
    }
}

impl Query {
    pub(super) fn check(&self, checks: &mut Checks) {
        checks.within("memory", self.memory, Size::mib(16)..=Size::gib(16 << 10));
    }
}
