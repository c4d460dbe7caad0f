//! How a message lies on a stream: its length and that of the bulk data, in four bytes each, and then both.

use std::io;

use bytes::Bytes;
use prost::Message;
use quinn::{RecvStream, SendStream};

/// The maximum length of a request, without bulk data.
pub(crate) const MAX_REQUEST_BYTES: usize = 1 << 20;
/// The maximum length of the bulk data behind it.
pub(crate) const MAX_BULK_BYTES: usize = 64 << 20;

pub(crate) async fn write(
    stream: &mut SendStream,
    message: &impl Message,
    bulk: Bytes,
) -> io::Result<()> {
    let mut framed = Vec::with_capacity(8 + message.encoded_len());
    framed.extend_from_slice(&(message.encoded_len() as u32).to_be_bytes());
    framed.extend_from_slice(&(bulk.len() as u32).to_be_bytes());
    message.encode(&mut framed).expect("a vector grows as needed");
    stream.write_all(&framed).await?;
    stream.write_chunk(bulk).await?;
    stream.finish().map_err(io::Error::other)
}

/// Reads a message of up to `most` bytes, and the length of the bulk data behind it. An error of the kind `InvalidData`
/// means that the peer has violated the protocol.
pub(crate) async fn read_message<M: Message + Default>(
    stream: &mut RecvStream,
    most: usize,
) -> io::Result<(M, usize)> {
    let mut lengths = [[0; 4]; 2];
    stream.read_exact(lengths.as_flattened_mut()).await.map_err(io::Error::other)?;
    let [message, bulk] = lengths.map(|length| u32::from_be_bytes(length) as usize);
    if message > most || bulk > MAX_BULK_BYTES {
        return Err(invalid(format!(
            "a message of {message} bytes with {bulk} bytes of bulk data is too long"
        )));
    }
    let mut encoded = vec![0; message];
    stream.read_exact(&mut encoded).await.map_err(io::Error::other)?;
    Ok((M::decode(Bytes::from(encoded)).map_err(invalid)?, bulk))
}

fn invalid(reason: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_string())
}

pub(crate) async fn read_bulk(stream: &mut RecvStream, length: usize) -> io::Result<Bytes> {
    let mut bulk = vec![0; length];
    stream.read_exact(&mut bulk).await.map_err(io::Error::other)?;
    Ok(bulk.into())
}
