//! Backpressure: a response body that is written in pieces, each when the client has read the one
//! before.

use std::convert::Infallible;
use std::iter::{once, repeat_with};

use axum::body::Body;
use futures::stream;
use tributary_http::CHUNK_BYTES;

/// The size in bytes up to which a body is written at once, and has a `Content-Length`.
pub(super) const WHOLE_BYTES: usize = 4 * CHUNK_BYTES;
/// The size in bytes at which a piece of a streamed body ends. It is a little below the HTTP
/// server's `CHUNK_BYTES`, so that the piece's last item mostly fits into the same chunk.
const PIECE_BYTES: usize = CHUNK_BYTES - (4 << 10);

/// The body that consists of `head`, of what `write` appends for each item, and of `tail`.
pub(crate) fn in_pieces<T: 'static>(
    head: Vec<u8>,
    items: impl Iterator<Item = T> + Send + 'static,
    mut write: impl FnMut(T, &mut Vec<u8>) + Send + 'static,
    mut tail: Vec<u8>,
) -> Body {
    let mut items = items.fuse();
    let mut fill = move |mut piece: Vec<u8>, bytes: usize| {
        while piece.len() < bytes {
            let Some(item) = items.next() else {
                piece.append(&mut tail);
                break;
            };
            write(item, &mut piece);
        }
        piece
    };
    let first = fill(head, WHOLE_BYTES);
    if first.len() < WHOLE_BYTES {
        return first.into();
    }
    let rest = repeat_with(move || fill(Vec::with_capacity(CHUNK_BYTES), PIECE_BYTES));
    let pieces = once(first).chain(rest.take_while(|piece| !piece.is_empty()));
    Body::from_stream(stream::iter(pieces.map(Ok::<_, Infallible>)))
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use futures::StreamExt;

    use super::*;

    fn body(items: usize) -> Body {
        in_pieces(b"[".to_vec(), 0..items, |_, piece| piece.push(b'x'), b"]".to_vec())
    }

    #[tokio::test]
    async fn body_is_complete_wherever_its_last_piece_ends() {
        for items in [0, WHOLE_BYTES - 2, WHOLE_BYTES - 1, WHOLE_BYTES + PIECE_BYTES - 1, 1 << 20] {
            let text = to_bytes(body(items), usize::MAX).await.unwrap();
            assert!(text == format!("[{}]", "x".repeat(items)), "{items}");
        }
    }

    #[tokio::test]
    async fn only_the_pieces_that_are_read_are_written() {
        let pieces = body(usize::MAX).into_data_stream().take(2);
        let sizes: Vec<_> = pieces.map(|piece| piece.unwrap().len()).collect().await;
        assert_eq!(sizes, [WHOLE_BYTES, PIECE_BYTES]);
    }
}
