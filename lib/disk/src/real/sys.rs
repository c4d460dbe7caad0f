//! What the bindings of RocksDB lack. This is the only unsafe code here.

#![allow(unsafe_code, reason = "a snapshot borrows what it is kept beside, and C is called")]

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::sync::Arc;

use rocksdb::{AsRawPtr, DB, Snapshot};

unsafe extern "C" {
    fn rocksdb_set_db_options(
        db: *mut c_void,
        count: c_int,
        keys: *const *const c_char,
        values: *const *const c_char,
        error: *mut *mut c_char,
    );
    fn rocksdb_free(memory: *mut c_void);
}

/// Changes how many files a database keeps open. RocksDB closes those above the number at once,
/// unless a read uses them. The number also holds after an error, which means that the file with
/// the options could not be written.
pub(super) fn set_max_open_files(db: &DB, files: i32) -> Result<(), String> {
    let value = CString::new(files.to_string()).expect("a number has no zero byte");
    let mut error = std::ptr::null_mut();
    // SAFETY: the database is open, and both arrays have one string that outlives the call. An
    // error is a string that RocksDB has allocated, and that is not used after it is freed.
    unsafe {
        let keys = [c"max_open_files".as_ptr()];
        let values = [value.as_ptr()];
        let db = db.as_raw_ptr().cast();
        rocksdb_set_db_options(db, 1, keys.as_ptr(), values.as_ptr(), &raw mut error);
        if error.is_null() {
            return Ok(());
        }
        let reason = CStr::from_ptr(error).to_string_lossy().into_owned();
        rocksdb_free(error.cast());
        Err(reason)
    }
}

/// A RocksDB snapshot that keeps its database open, and so needs no lifetime.
pub(super) struct OwnedSnapshot {
    /// The RocksDB snapshot. It is declared first, so that it is dropped before the database that
    /// it borrows.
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
