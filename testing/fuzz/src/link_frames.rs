//! Any bytes as the stream of a request from an edge. What a core inflates is what it has reserved
//! memory for.

use tributary_link::compression::{Inflater, MAX_INFLATED_BYTES};
use tributary_link::frame::{MAX_REQUEST_BYTES, read_content, read_lengths};
use tributary_model::{DeltaSet, Feed, decode_exemplars, sections};
use tributary_proto::ProducerMessage;
use tributary_proto::link::{LinkRequest, RequestKind};
use tributary_wal::message::{
    MAX_BUNDLE_BYTES, decode_message, encode_message, inflated_bundle_bytes, inflated_bytes,
};
use tributary_wal::packed_bundle::messages_of;

use crate::block_on::block_on;

pub fn check(mut data: &[u8]) {
    let Ok(lengths) = block_on(read_lengths(&mut data, MAX_REQUEST_BYTES)) else { return };
    let Ok((request, mut bulk)) = block_on(read_content::<LinkRequest>(&mut data, lengths)) else {
        return;
    };
    assert_eq!(bulk.len(), lengths.bulk);
    if let Some(header) = request.compressed.filter(|header| header.position == 0) {
        let inflater = Inflater::default();
        let inflated = block_on(inflater.turn(header)).and_then(|mut turn| turn.inflate(&bulk));
        let Ok(inflated) = inflated else { return };
        assert!(inflated.len() <= MAX_INFLATED_BYTES);
        bulk = inflated;
    }
    if let Some(RequestKind::Relay(relay)) = &request.kind {
        assert!(!matches!(relay.inner(), Some(RequestKind::Relay(_))));
    }
    if let Some(RequestKind::Hello(hello)) = &request.kind
        && let Some(Ok(reported)) = hello.feed.as_deref().map(Feed::decode)
    {
        // The cluster metadata has to be readable with the result.
        let mut stored = Feed::default();
        stored.merge(&reported);
        assert_eq!(Feed::decode(&stored.encode()), Ok(stored));
    }
    if let Some(RequestKind::ProposeBundle(bundle)) = &request.kind
        && let Ok(messages) = messages_of(bundle, &bulk)
    {
        let bytes: usize = messages.iter().map(ProducerMessage::payload_bytes).sum();
        assert!(bytes <= bulk.len() + inflated_bundle_bytes(&bulk, messages.len()));
        assert!(bytes <= bulk.len() + MAX_BUNDLE_BYTES);
    }
    let reserved = inflated_bytes(&bulk).max(bulk.len());
    let Ok(message) = decode_message(&bulk) else { return };
    assert!(message.payload_bytes() <= reserved);
    assert_eq!(decode_message(&encode_message(&message)).as_ref(), Ok(&message));
    match message {
        ProducerMessage::Batch(batch) => {
            // Only the first of these reads on after a reference.
            let is_valid = sections(&batch.payload, |_| Ok(())).is_ok();
            assert!(is_valid || DeltaSet::decode(&batch.payload).is_err());
        }
        ProducerMessage::Exemplars { payload, .. } => drop(decode_exemplars(&payload)),
        ProducerMessage::Watermark { .. }
        | ProducerMessage::Gap { .. }
        | ProducerMessage::Close { .. } => {}
    }
}
