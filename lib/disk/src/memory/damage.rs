//! Damages rows, for tests.

use std::sync::Arc;

use super::MemoryDisk;
use super::tree::Node;
use crate::KeyRange;

impl MemoryDisk {
    /// Flips the lowest bit of the middle byte in each value of a range, as faulty memory may do
    /// before a value is written. Returns the number of values.
    pub fn flip(&self, dir: &str, family: &str, range: &KeyRange) -> usize {
        let state = self.state.lock();
        let Ok(Some(Node::Folder(folder))) = state.tree.find(dir) else { return 0 };
        let tables = folder.lock().tables.as_ref().map(Arc::clone);
        tables.map_or(0, |tables| tables.lock().flip(family, range))
    }
}
