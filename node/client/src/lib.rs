//! What `tributary ctl` and a joining node both need in order to talk to the admin port of a core,
//! and the secrets that both read.

mod connect;
mod registration;
mod secret;

pub use connect::connect;
pub use registration::{GrpcRegistrar, call_any};
pub use secret::{check_key, read_secret};

/// The path of the install script on the admin port.
pub const SCRIPT_PATH: &str = "/install.sh";
/// The path of the archive of the core's own release.
pub const ARCHIVE_PATH: &str = "/tributary.tar.gz";
