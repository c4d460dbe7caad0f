//! Flipped bits in the files of a store are harmless, or make one shard fail. They never cause a
//! wrong read result.

#![cfg(feature = "rocksdb")]

mod check;
mod every_file;
mod fixture;
mod one_of_many;

use std::fs;
use std::path::Path;

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("makes a folder");
    for entry in fs::read_dir(from).expect("lists") {
        let path = entry.expect("an entry").path();
        let to = to.join(path.file_name().expect("has a name"));
        if path.is_dir() {
            copy(&path, &to);
        } else {
            fs::copy(&path, to).expect("copies");
        }
    }
}
