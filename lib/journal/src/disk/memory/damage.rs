//! Damages rows, for tests.

use std::sync::Arc;

use super::tree::Node;
use super::{MemoryDisk, locked};
use crate::disk::KeyRange;

impl MemoryDisk {
    /// Flips the lowest bit of the middle byte in each value of a range, as faulty memory may do
    /// before a value is written. Returns the number of values.
    pub fn flip(&self, dir: &str, family: &str, range: &KeyRange) -> usize {
        let state = locked(&self.state);
        let Ok(Some(Node::Folder(folder))) = state.tree.find(dir) else { return 0 };
        let tables = locked(&folder).tables.as_ref().map(Arc::clone);
        tables.map_or(0, |tables| locked(&tables).flip(family, range))
    }
}
