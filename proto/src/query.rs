//! The messages between query engines, generated from `tributary/query/v1/query.proto`.

include!(concat!(env!("OUT_DIR"), "/tributary.query.v1.rs"));
