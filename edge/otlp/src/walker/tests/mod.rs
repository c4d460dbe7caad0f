//! Tests of the walker as a whole, against an oracle that decodes with `prost`.

mod counting;
mod exceptions;
mod families;
mod legal_encodings;
mod legal_json;
pub(super) mod model_calls;
mod oracle;
mod pods;
mod processing;
