//! A RocksDB snapshot that owns its database. This is the only unsafe code here.

#![allow(unsafe_code, reason = "a snapshot borrows what it is kept beside")]

use std::sync::Arc;

use rocksdb::{DB, Snapshot};

/// A snapshot together with its database.
pub(super) struct OwnedSnapshot {
    /// Declared first, and so dropped before the database that it borrows.
    snapshot: Snapshot<'static>,
    db: Arc<DB>,
}

impl OwnedSnapshot {
    pub(super) fn take(db: Arc<DB>) -> Self {
        let snapshot = db.snapshot();
        // SAFETY: the snapshot borrows the `DB` inside the `Arc`, which neither moves nor is
        // dropped while `db` is stored beside it, and `get` lends the snapshot only for as long as
        // `self` is borrowed.
        let snapshot = unsafe { std::mem::transmute::<Snapshot<'_>, Snapshot<'static>>(snapshot) };
        OwnedSnapshot { snapshot, db }
    }

    pub(super) fn get(&self) -> &Snapshot<'_> {
        &self.snapshot
    }

    pub(super) fn db(&self) -> &DB {
        &self.db
    }
}
