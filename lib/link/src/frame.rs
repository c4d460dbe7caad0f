//! How a message lies on a stream: its length and that of the bulk data, in four bytes each, and
//! then both.

use std::io;

use bytes::Bytes;
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt};

/// The maximum length of a request, without bulk data.
pub const MAX_REQUEST_BYTES: usize = 1 << 20;
/// The maximum length of the bulk data that follows a request.
pub(crate) const MAX_BULK_BYTES: usize = 64 << 20;

/// Encodes the start of a frame: the two lengths and the message, without the bulk data.
pub(crate) fn head(message: &impl Message, bulk_bytes: usize) -> Bytes {
    let mut framed = Vec::with_capacity(8 + message.encoded_len());
    framed.extend_from_slice(&(message.encoded_len() as u32).to_be_bytes());
    framed.extend_from_slice(&(bulk_bytes as u32).to_be_bytes());
    message.encode(&mut framed).expect("a vector grows as needed");
    framed.into()
}

/// The lengths that a peer announces. No memory is allocated until the data is read.
#[derive(Clone, Copy, Debug)]
pub struct Lengths {
    pub message: usize,
    pub bulk: usize,
}

/// Reads the two lengths at the start of a frame whose message may have `max_message_bytes`. In
/// this module, an error of the kind `InvalidData` means that the peer has violated the protocol.
pub async fn read_lengths(
    stream: &mut (impl AsyncRead + Unpin),
    max_message_bytes: usize,
) -> io::Result<Lengths> {
    let mut lengths = [[0; 4]; 2];
    stream.read_exact(lengths.as_flattened_mut()).await.map_err(io::Error::other)?;
    let [message, bulk] = lengths.map(|length| u32::from_be_bytes(length) as usize);
    if message > max_message_bytes || bulk > MAX_BULK_BYTES {
        return Err(invalid(format!(
            "a message of {message} bytes with {bulk} bytes of bulk data is too long"
        )));
    }
    Ok(Lengths { message, bulk })
}

/// Reads the rest of a frame: the message, and the bulk data.
pub async fn read_content<M: Message + Default>(
    stream: &mut (impl AsyncRead + Unpin),
    lengths: Lengths,
) -> io::Result<(M, Bytes)> {
    let message = read_message(stream, lengths.message).await?;
    Ok((message, read_bytes(stream, lengths.bulk).await?))
}

pub(crate) async fn read_message<M: Message + Default>(
    stream: &mut (impl AsyncRead + Unpin),
    length: usize,
) -> io::Result<M> {
    M::decode(read_bytes(stream, length).await?).map_err(invalid)
}

async fn read_bytes(stream: &mut (impl AsyncRead + Unpin), length: usize) -> io::Result<Bytes> {
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await.map_err(io::Error::other)?;
    Ok(bytes.into())
}

pub(crate) fn invalid(reason: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_string())
}
