//! Compression across the requests of a connection (decision 0108).
//!
//! An edge names the same label sets and series in every flush. So the bulk data of its compressed
//! requests forms one zstd stream, in which each may refer to earlier ones. The requests have
//! numbers, and the core inflates them in that order, whichever arrives first.

use std::io::{self, Write};

use bytes::Bytes;
use tokio::sync::{Mutex, watch};
use tributary_proto::link::Compressed;
use tributary_runtime::off_runtime_if_large;
use zstd::stream::raw::{DParameter, Decoder, InBuffer, Operation, OutBuffer};

use crate::frame::invalid;

/// The most bulk data of a compressed request, and the size of the largest response to one.
pub const MAX_INFLATED_BYTES: usize = 4 << 20;
/// The zstd window as a power of two: the stream can refer to its last 2 MiB, which a core keeps
/// for each connection. That spans the scrape interval of about 100,000 series.
const WINDOW_LOG: u32 = 21;
/// The zstd level for requests. Lower levels forget too much of the window to find the ids of
/// series in it.
const STREAM_LEVEL: i32 = 6;
const RESPONSE_LEVEL: i32 = 1;

/// The client's end of a connection's zstd stream, which compresses the bulk data of requests.
#[derive(Default)]
pub struct Compressor {
    encoder: Option<zstd::Encoder<'static, Vec<u8>>>,
    position: u64,
}

impl Compressor {
    pub fn compress(&mut self, bulk: &[u8]) -> io::Result<(Compressed, Bytes)> {
        let encoder = match &mut self.encoder {
            Some(encoder) => encoder,
            none => {
                let mut encoder = zstd::Encoder::new(Vec::new(), STREAM_LEVEL)?;
                encoder.window_log(WINDOW_LOG)?;
                none.insert(encoder)
            }
        };
        off_runtime_if_large(bulk.len(), || {
            encoder.write_all(bulk)?;
            encoder.flush()
        })?;
        let header = Compressed { position: self.position, inflated_bytes: bulk.len() as u64 };
        self.position += 1;
        Ok((header, std::mem::take(encoder.get_mut()).into()))
    }
}

/// The server's end of a connection's zstd stream, which inflates requests in their order.
pub struct Inflater {
    /// The number of the request that is inflated next. It is `None` once one has failed.
    next: watch::Sender<Option<u64>>,
    decoder: Mutex<Option<Decoder<'static>>>,
}

/// The right to inflate the next request. Dropping it without [`Turn::end`] breaks the stream.
pub struct Turn<'a> {
    inflater: &'a Inflater,
    decoder: tokio::sync::MutexGuard<'a, Option<Decoder<'static>>>,
    header: Compressed,
    has_ended: bool,
}

impl Default for Inflater {
    fn default() -> Self {
        Inflater { next: watch::Sender::new(Some(0)), decoder: Mutex::default() }
    }
}

impl Inflater {
    /// Waits until all earlier requests of the connection are inflated, and returns the right to
    /// inflate the one with this header.
    pub async fn turn(&self, header: Compressed) -> io::Result<Turn<'_>> {
        let is_due = |next: &Option<u64>| next.is_none_or(|next| next >= header.position);
        let _ = self.next.subscribe().wait_for(is_due).await;
        let decoder = self.decoder.lock().await;
        let turn = Turn { inflater: self, decoder, header, has_ended: false };
        if *self.next.borrow() != Some(header.position) {
            return Err(invalid("the compressed requests are out of order"));
        }
        Ok(turn)
    }

    /// Returns when no later request can be inflated, so that the connection has to end.
    pub(crate) async fn broken(&self) {
        let _ = self.next.subscribe().wait_for(Option::is_none).await;
    }
}

impl Turn<'_> {
    pub fn inflate(&mut self, bulk: &[u8]) -> io::Result<Bytes> {
        let length = usize::try_from(self.header.inflated_bytes).unwrap_or(usize::MAX);
        if length > MAX_INFLATED_BYTES {
            return Err(invalid(format!("{length} bytes are too many for a compressed request")));
        }
        let decoder = match &mut *self.decoder {
            Some(decoder) => decoder,
            none => {
                let mut decoder = Decoder::new()?;
                decoder.set_parameter(DParameter::WindowLogMax(WINDOW_LOG))?;
                none.insert(decoder)
            }
        };
        // The spare byte shows whether there is more than the header says.
        let mut inflated = Vec::with_capacity(length + 1);
        let mut input = InBuffer::around(bulk);
        let mut output = OutBuffer::around(&mut inflated);
        off_runtime_if_large(length, || {
            while input.pos() < bulk.len() && output.pos() <= length {
                decoder.run(&mut input, &mut output)?;
            }
            io::Result::Ok(())
        })?;
        if inflated.len() != length {
            return Err(invalid("a compressed request has another length than it says"));
        }
        Ok(inflated.into())
    }

    /// Marks this request as inflated, so that the connection's next request gets its turn.
    pub fn end(mut self) {
        self.has_ended = true;
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.inflater.next.send_replace(self.has_ended.then(|| self.header.position + 1));
    }
}

/// Compresses a response by itself, since responses leave in any order.
pub(crate) fn compress_response(encoded: &[u8]) -> io::Result<Bytes> {
    zstd::bulk::compress(encoded, RESPONSE_LEVEL).map(Bytes::from)
}

pub(crate) fn inflate_response(bulk: &[u8]) -> io::Result<Bytes> {
    let stated = zstd::zstd_safe::get_frame_content_size(bulk).ok().flatten();
    let length = stated.filter(|length| *length <= MAX_INFLATED_BYTES as u64);
    let length = length.ok_or_else(|| invalid("its compressed form has no valid length"))?;
    zstd::bulk::decompress(bulk, length as usize).map(Bytes::from).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tributary_access::Fingerprint;

    use super::*;

    async fn inflate(inflater: &Inflater, request: &(Compressed, Bytes)) -> io::Result<Bytes> {
        let mut turn = inflater.turn(request.0).await?;
        let inflated = turn.inflate(&request.1)?;
        turn.end();
        Ok(inflated)
    }

    #[tokio::test]
    async fn a_request_refers_to_an_earlier_one_and_waits_for_it() {
        let ids: Vec<_> = (0..=255).flat_map(|at| Fingerprint::digest([at]).0).collect();
        let mut compressor = Compressor::default();
        let [first, second] = [(); 2].map(|()| compressor.compress(&ids).unwrap());
        assert!(first.1.len() >= ids.len() && second.1.len() < 50, "{}", second.1.len());

        let inflater = Inflater::default();
        let both = tokio::join!(biased; inflate(&inflater, &second), inflate(&inflater, &first));
        assert_eq!([both.0.unwrap(), both.1.unwrap()], [&ids[..]; 2]);
        assert!(inflater.broken().now_or_never().is_none());
    }

    #[tokio::test]
    async fn a_request_that_lies_or_comes_twice_breaks_the_stream() {
        let (header, bulk) = Compressor::default().compress(&[0; 100_000]).unwrap();
        for lengths in [&[99_999][..], &[100_001], &[u64::MAX], &[100_000, 100_000]] {
            let inflater = Inflater::default();
            let mut last = Ok(Bytes::new());
            for &inflated_bytes in lengths {
                let request = (Compressed { inflated_bytes, ..header }, bulk.clone());
                last = inflate(&inflater, &request).await;
            }
            assert!(last.is_err() && inflater.broken().now_or_never().is_some(), "{lengths:?}");
        }
    }
}
