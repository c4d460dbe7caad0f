//! The admin API, generated from `tributary/admin/v1/admin.proto`. The feature `grpc` adds its client and its server.

include!(concat!(env!("OUT_DIR"), "/tributary.admin.v1.rs"));
