//! One test suite for both disks: the one in memory, and real files with RocksDB.

mod families;
mod files;
mod model;
