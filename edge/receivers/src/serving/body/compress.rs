//! Compresses bodies for tests.

use std::io::Write;

use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};

pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).expect("it writes to memory");
    encoder.finish().expect("it writes to memory")
}

pub fn deflate(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).expect("it writes to memory");
    encoder.finish().expect("it writes to memory")
}

pub fn raw_deflate(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).expect("it writes to memory");
    encoder.finish().expect("it writes to memory")
}

/// Compresses into one zstd frame that declares its length.
pub fn zstd(bytes: &[u8]) -> Vec<u8> {
    zstd::bulk::compress(bytes, 3).expect("it writes to memory")
}

/// Compresses into one zstd frame that declares only its window size, as streams do.
pub fn zstd_with_window(bytes: &[u8], window_log: u32) -> Vec<u8> {
    let mut encoder = zstd::stream::Encoder::new(Vec::new(), 3).expect("it writes to memory");
    encoder.window_log(window_log).expect("it writes to memory");
    encoder.include_contentsize(false).expect("it writes to memory");
    encoder.include_checksum(true).expect("it writes to memory");
    encoder.write_all(bytes).expect("it writes to memory");
    encoder.finish().expect("it writes to memory")
}
