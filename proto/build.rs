//! Generates the Rust types of the `.proto` files. `protox` parses them, so the build needs no `protoc`.

use std::error::Error;

const FILES: &[&str] = &[
    "tributary/admin/v1/admin.proto",
    "tributary/link/v1/link.proto",
    "tributary/metadata/v1/metadata.proto",
    "tributary/node/v1/node.proto",
    "tributary/query/v1/query.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=tributary");
    let descriptors = protox::compile(FILES, ["."])?;
    let mut messages = prost_build::Config::new();
    // A decoded field of bytes then shares the buffer in which it arrived.
    messages.bytes(["."]);
    messages.btree_map(["."]);
    // Data folders hold these as JSON.
    for stored in ["CoreAddress", "NodeCredentials"] {
        messages.type_attribute(stored, "#[derive(serde::Serialize, serde::Deserialize)]");
    }
    // This message holds a private key, which must not reach a log.
    messages.skip_debug([".tributary.admin.v1.NodeCredentials"]);
    let has_grpc = std::env::var_os("CARGO_FEATURE_GRPC").is_some();
    tonic_prost_build::configure()
        .build_client(has_grpc)
        .build_server(has_grpc)
        .compile_fds_with_config(descriptors, messages)?;
    Ok(())
}
