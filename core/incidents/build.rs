//! Generates the Rust types of the stored incidents. Their `.proto` file is not in the crate
//! `proto`, because a change there compiles the whole workspace again.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let descriptors = protox::compile(["incidents.proto"], ["proto"])?;
    prost_build::Config::new().btree_map(["."]).compile_fds(descriptors)?;
    Ok(())
}
