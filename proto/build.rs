//! Generates the Rust types of the `.proto` files. `protox` parses them, so the build needs no
//! `protoc`.

use std::error::Error;

const FILES: &[&str] = &[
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
    // Data folders hold this message as JSON.
    messages.type_attribute("CoreAddress", "#[derive(serde::Serialize, serde::Deserialize)]");
    messages.compile_fds(descriptors)?;
    Ok(())
}
