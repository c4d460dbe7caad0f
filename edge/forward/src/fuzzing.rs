//! The entry point of the fuzz target for forwarded requests.

use tributary_receivers::Signal;

use crate::message::{count_items, json, split};
use crate::{AttributeEdits, Edits};

/// Converts, edits and splits a request as each signal, and checks that no part is too large and no item is invented.
pub fn check(input: &[u8]) {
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
        let request = json::to_protobuf(signal, input).unwrap_or_else(|_| input.into());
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
