//! Compresses the scrape response while it is written.

use std::io::{self, Write};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;

/// A streaming gzip encoder. It returns each compressed block at once, so it needs little memory.
pub(super) struct GzipStream(GzEncoder<Vec<u8>>);

impl GzipStream {
    pub(super) fn new() -> Self {
        // The lines of a family are very similar, so a higher level would hardly save more.
        GzipStream(GzEncoder::new(Vec::new(), Compression::fast()))
    }

    /// Compresses text. Returns the finished output, which may be empty.
    pub(super) fn write(&mut self, text: &[u8]) -> io::Result<Bytes> {
        self.0.write_all(text)?;
        Ok(std::mem::take(self.0.get_mut()).into())
    }

    /// Returns the rest of the output.
    pub(super) fn finish(self) -> io::Result<Bytes> {
        Ok(self.0.finish()?.into())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn text_written_in_parts_is_complete_after_decompression() {
        let mut gzip = GzipStream::new();
        let mut sent = Vec::new();
        let mut written = String::new();
        for n in 0..2000 {
            let line = format!("calls_total{{span_name=\"op {n}\"}} {n}\n").repeat(10);
            sent.extend(gzip.write(line.as_bytes()).expect("writing to memory does not fail"));
            written.push_str(&line);
        }
        assert!(!sent.is_empty(), "some output comes before the end");
        sent.extend(gzip.finish().expect("writing to memory does not fail"));
        let mut read = String::new();
        flate2::read::GzDecoder::new(&sent[..]).read_to_string(&mut read).expect("is gzip");
        assert_eq!(read, written);
        assert!(sent.len() < written.len() / 10, "{} of {}", sent.len(), written.len());
    }
}
