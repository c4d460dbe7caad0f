//! The code that `build.rs` generates. Its modules nest as the packages do, since they refer to
//! each other by that path.

// An answer lives only until it is encoded or read, so a box would gain nothing.
#[allow(clippy::large_enum_variant)]
pub(crate) mod link {
    pub(crate) mod v1 {
        include!(concat!(env!("OUT_DIR"), "/tributary.link.v1.rs"));
    }
}

#[allow(clippy::large_enum_variant)]
pub(crate) mod metadata {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/tributary.metadata.v1.rs"));
    }
}

pub(crate) mod node {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/tributary.node.v1.rs"));
    }
}
