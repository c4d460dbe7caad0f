//! Any bytes as the stream of a request from an edge. What a core inflates is what it has reserved
//! memory for.

use tributary_link::compression::{Inflater, MAX_INFLATED_BYTES};
use tributary_link::frame::{MAX_REQUEST_BYTES, read_content, read_lengths};
use tributary_model::{
    DeltaSet, EdgeScope, Feed, RowCheck, Section, decode_exemplars, filter_batch, sections,
};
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
            check_filter(&batch.payload);
        }
        ProducerMessage::Exemplars { payload, .. } => drop(decode_exemplars(&payload)),
        ProducerMessage::Watermark { .. }
        | ProducerMessage::Gap { .. }
        | ProducerMessage::Close { .. } => {}
    }
}

/// A filtered batch is valid, and has exactly the rows that the scope allows.
fn check_filter(batch: &[u8]) {
    let scope =
        EdgeScope { labels: [("region".into(), "eu".into())].into(), ..EdgeScope::default() };
    let check = RowCheck { scope: &scope, edge: "eu", is_on_loopback: true };
    let mut kept = Vec::new();
    let filtered = filter_batch(batch, |tenant, row| {
        let is_kept = match *row {
            Section::Group { definition, .. } => check.allows_group(tenant, definition),
            Section::Series { labels: Some(labels), .. } => check.allows_series(tenant, labels),
            _ => true,
        };
        if is_kept {
            kept.extend(id_with_data(row));
        }
        is_kept
    });
    let Ok(filtered) = filtered else { return };
    let mut found = Vec::new();
    let read = sections(&filtered, |row| {
        found.extend(id_with_data(&row));
        Ok(())
    });
    read.expect("it is valid");
    assert_eq!(found, kept);
}

fn id_with_data(row: &Section<'_>) -> Option<u128> {
    match row {
        Section::Group { id, deltas, .. } if !deltas.bytes().is_empty() => Some(id.0),
        Section::Series { id, points, .. } if !points.is_empty() => Some(id.0),
        _ => None,
    }
}
