//! The two ports of the receivers.

use tributary_model::Signal;

use crate::serving::remote_write::WRITE_PATHS;

/// The protocol of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    Grpc,
    Http,
}

impl Port {
    /// Whether a request to this path is an export, which is passed to the ingest once it has
    /// arrived completely.
    pub(super) fn exports(self, path: &str) -> bool {
        match self {
            Port::Grpc => Signal::from_grpc_path(path).is_some(),
            Port::Http => Signal::from_http_path(path).is_some() || WRITE_PATHS.contains(&path),
        }
    }
}
