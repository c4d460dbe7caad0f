//! The messages between nodes, generated from `tributary/link/v1`. [`Request`] says which response
//! each request may get.

mod ack;
mod counts;
mod levels;
#[cfg(test)]
mod link_test;
mod producers;
mod request;

use std::collections::BTreeMap;
use std::time::Duration;

pub use crate::generated::link::v1::append_response::Outcome as AppendOutcome;
pub use crate::generated::link::v1::catch_up_response::Outcome as CatchUpOutcome;
pub use crate::generated::link::v1::forward_response::Outcome as ForwardOutcome;
pub use crate::generated::link::v1::link_request::Kind as RequestKind;
pub use crate::generated::link::v1::link_response::Kind as ResponseKind;
pub use crate::generated::link::v1::read_response::Outcome as ReadOutcome;
pub use crate::generated::link::v1::*;
pub use counts::CountRow;
pub use levels::UnfitBuild;
pub use request::{Request, Welcome};

/// The size of the largest response, in bytes.
pub const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// The cores of a cluster, by their ids.
pub type Cores = BTreeMap<u64, CoreMember>;

impl SampledRequests {
    /// The most fingerprints in one report of an edge.
    pub const MAX_FINGERPRINTS: usize = 1024;
}

impl ProposeBundle {
    /// How long a core waits for the other shards of a bundle, once half of them have responded.
    pub const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(2);
}

impl SlowCause {
    /// The value of the label `cause`. It is empty for a core that is not slow.
    pub fn label(self) -> &'static str {
        match self {
            SlowCause::None => "",
            SlowCause::Cpu => "cpu",
            SlowCause::Disk => "disk",
            SlowCause::Network => "network",
        }
    }
}
