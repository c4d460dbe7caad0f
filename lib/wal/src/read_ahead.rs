//! Sequential access to a file with read-ahead, so that small records need few reads.

use std::sync::Arc;

use bytes::Bytes;

use tributary_disk::{File, Result};

const AHEAD_BYTES: usize = 256 << 10;

pub(super) struct ReadAhead {
    file: Arc<dyn File>,
    at: u64,
    end: u64,
    /// The bytes of the file from `at` on that were read already.
    ahead: Bytes,
}

impl ReadAhead {
    /// Creates a reader that begins at the offset `at`. Reads end at `end`, even if the file is
    /// longer.
    pub(super) fn new(file: Arc<dyn File>, at: u64, end: u64) -> Self {
        ReadAhead { file, at, end, ahead: Bytes::new() }
    }

    pub(super) fn at(&self) -> u64 {
        self.at
    }

    pub(super) fn left(&self) -> u64 {
        self.end.saturating_sub(self.at)
    }

    /// Returns the next `len` bytes without advancing. There are fewer only at the end.
    pub(super) async fn peek(&mut self, len: usize) -> Result<Bytes> {
        let len = len.min(usize::try_from(self.left()).unwrap_or(usize::MAX));
        if self.ahead.len() < len {
            let most = usize::try_from(self.left()).unwrap_or(usize::MAX);
            let want = len.max(AHEAD_BYTES).min(most);
            self.ahead = self.file.read_at(self.at, want).await?;
        }
        Ok(self.ahead.slice(..len.min(self.ahead.len())))
    }

    pub(super) fn seek(&mut self, to: u64) {
        let skip = to.checked_sub(self.at).and_then(|skip| usize::try_from(skip).ok());
        self.ahead = match skip {
            Some(skip) if skip <= self.ahead.len() => self.ahead.slice(skip..),
            _ => Bytes::new(),
        };
        self.at = to;
    }
}
