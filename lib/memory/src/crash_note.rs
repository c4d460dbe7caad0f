//! A file in which a process that is about to crash names the [`Suspect`] that causes it, for the
//! next process to read (decision 0139).
//!
//! The kernel ends a process that is out of memory without a warning. So that note is written when
//! the memory is nearly used up, and is erased if the process recovers. Notes are written from the
//! allocator and from a signal handler, and therefore without an allocation or a lock.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::UNIX_EPOCH;

use tributary_runtime::{Crash, Suspect};
use tributary_time::Timestamp;

struct CrashNote {
    file: File,
    /// The memory in use from which on the process may be killed at any moment.
    critical_bytes: usize,
    /// The memory from which on a suspect is the cause of that.
    suspect_bytes: i64,
    /// Whether the file has a note about memory.
    is_about_memory: AtomicBool,
}

static NOTE: OnceLock<CrashNote> = OnceLock::new();

/// Begins to note crashes in a file, and returns the one that the previous process has noted there.
/// `memory_bytes` is the memory that the process may use. Only the first file is used.
pub fn note_crashes(path: &Path, memory_bytes: usize) -> io::Result<Option<Crash>> {
    let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
    let text = std::fs::read(path)?;
    let written = file.metadata()?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    let at = Timestamp::from_ms(written.as_millis() as i64);
    file.set_len(0)?;
    NOTE.get_or_init(|| CrashNote {
        file,
        critical_bytes: memory_bytes / 8 * 7,
        suspect_bytes: (memory_bytes / 4) as i64,
        is_about_memory: AtomicBool::new(false),
    });
    tributary_platform::on_fatal_signal(|cause| {
        if let Some((note, suspect)) = NOTE.get().zip(Suspect::current()) {
            note.write(suspect, cause);
        }
    });
    let text = String::from_utf8_lossy(&text);
    let mut lines = text.lines().map(str::to_owned);
    Ok(lines.next().zip(lines.next()).map(|(suspect, cause)| Crash { suspect, cause, at }))
}

/// Erases the note, for a process that ends by itself.
pub fn erase_crash_note() {
    if let Some(note) = NOTE.get() {
        // The next process then counts one crash too many, which pauses nothing by itself.
        let _ = note.file.set_len(0);
    }
}

/// Attributes a batch of this thread's allocations, after which the process uses `used_bytes`.
pub(crate) fn count(bytes: i64, used_bytes: usize) {
    let Some(note) = NOTE.get() else { return };
    let large = Suspect::current().filter(|suspect| suspect.add_bytes(bytes) > note.suspect_bytes);
    if used_bytes < note.critical_bytes {
        if note.is_about_memory.load(Relaxed) && note.is_about_memory.swap(false, Relaxed) {
            erase_crash_note();
        }
    } else if let Some(suspect) = large
        && !note.is_about_memory.swap(true, Relaxed)
    {
        note.write(suspect, "out of memory");
    }
}

impl CrashNote {
    /// The kernel keeps what was written when the process ends, so the file needs no sync.
    fn write(&self, suspect: &Suspect, cause: &str) {
        let mut offset = 0;
        for part in [suspect.name(), "\n", cause, "\n"] {
            // Nothing can be done about an error here.
            let _ = self.file.write_all_at(part.as_bytes(), offset);
            offset += part.len() as u64;
        }
    }
}
