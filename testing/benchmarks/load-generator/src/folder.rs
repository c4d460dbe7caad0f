//! Measures the disk usage of a folder.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use serde::Serialize;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Sizes {
    /// The bytes of the allocated blocks of files and folders, as `du` counts them.
    pub taken: u64,
    /// The sum of the lengths of the files.
    pub long: u64,
    pub files: u64,
    /// `taken` by kind of file.
    pub kinds: BTreeMap<String, u64>,
    /// The bytes of tables by column family, if RocksDB was asked for them.
    pub families: BTreeMap<String, u64>,
}

impl Sizes {
    pub fn measure(folder: &Path) -> anyhow::Result<Self> {
        let mut sizes = Sizes::default();
        sizes.add(folder)?;
        Ok(sizes)
    }

    /// Adds the sizes of a folder and all below it. It skips files that the store removes
    /// meanwhile.
    fn add(&mut self, folder: &Path) -> io::Result<()> {
        self.count("folders", &fs::metadata(folder)?);
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            match entry.metadata() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
                Ok(found) if found.is_dir() => self.add(&entry.path())?,
                Ok(found) => {
                    self.long += found.len();
                    self.files += 1;
                    self.count(kind(&entry.file_name().to_string_lossy()), &found);
                }
            }
        }
        Ok(())
    }

    fn count(&mut self, kind: &str, found: &fs::Metadata) {
        let taken = found.blocks() * 512;
        self.taken += taken;
        *self.kinds.entry(kind.to_owned()).or_default() += taken;
    }
}

/// The kind of a file: its extension, or else the beginning of its name.
fn kind(name: &str) -> &str {
    match name.rsplit_once('.') {
        Some((_, ending)) if ending.bytes().all(|b| b.is_ascii_alphabetic()) => ending,
        _ => name.split(['-', '_', '.']).next().unwrap_or(name),
    }
}

/// Makes the kernel drop its page cache, which requires root. It syncs first, since dirty pages
/// would stay.
pub fn forget_pages() -> bool {
    Command::new("sync").status().is_ok_and(|ended| ended.success())
        && std::fs::write("/proc/sys/vm/drop_caches", "3").is_ok()
}
