//! The entry point of the fuzz target for forwarded requests.

use bytes::Bytes;
use tributary_model::{Signal, Threshold};
use tributary_otlp::json_to_protobuf;

use crate::message::span::select_spans;
use crate::message::{count_items, split};
use crate::sampling::policies::Policies;
use crate::sampling::record::Record;
use crate::{AttributeEdits, Edits};

/// Converts, edits and splits a request as each signal, and checks that no part is too large and no
/// item is invented.
pub fn check(input: &[u8]) {
    check_sampling(input);
    let attributes =
        r#"{"remove": ["a*"], "hash": ["service.*"], "rename": {"b": "c"}, "add": {"d": "e"}}"#;
    let attributes: AttributeEdits = serde_json::from_str(attributes).expect("they are valid");
    let leave_out =
        r#"[{"name": "x.*", "attributes": {"b": "1"}}, {"body": "y", "severity_below": "warn"}]"#;
    let edits = Edits {
        attributes,
        leave_out: serde_json::from_str(leave_out).expect("they are valid"),
        only: Vec::new(),
    };
    for signal in Signal::ALL {
        let request = json_to_protobuf(signal, input).unwrap_or_else(|_| input.into());
        let (Ok(items), Ok(edited)) =
            (count_items(signal, &request), edits.apply(signal, &request))
        else {
            continue;
        };
        let kept = count_items(signal, &edited).expect("edits keep a request valid");
        let parts = split(edited.into(), 200).expect("edits keep a request valid");
        let in_parts = parts.iter().map(|part| count_items(signal, part).expect("a part is valid"));
        assert!(
            in_parts.sum::<u64>() <= kept
                && kept <= items
                && parts.iter().all(|part| part.len() <= 200)
        );
    }
}

/// Reads the input as a record with decisions, and as a request. A request that tail sampling
/// accepts can be released in full.
fn check_sampling(input: &[u8]) {
    Record::decode(Bytes::copy_from_slice(input));
    let policies = r#"{"policies": [{"errors": true, "keep": "100%"}, {"slower_than": "1s", "service": "a.*", "keep": "50%"}, {"attributes": {"exception.type": "T.*", "error.type": ".+"}, "keep": "20%"}, {"keep": "9%"}]}"#;
    let policies = Policies::new(serde_json::from_str(policies).expect("they are valid"));
    let (Ok(spans), Ok(summary)) =
        (count_items(Signal::Traces, input), policies.apply(input, 1.0, 0))
    else {
        return;
    };
    let kept = select_spans(input, |_| Some(Threshold::ALWAYS)).expect("it was accepted");
    assert_eq!(count_items(Signal::Traces, &kept), Ok(spans));
    let record = Record { summary, request: None };
    assert_eq!(Record::decode(record.encode().concat().into()), Some(record));
}
