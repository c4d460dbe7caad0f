//! What `tributary ctl` and a joining node both need in order to talk to the admin port of a core.

mod connect;
mod identity_record;
mod token;

pub use connect::{connect, is_on_loopback};
pub use identity_record::{CA_FILE, IdentityRecord, OPERATOR_KEY_FILE};
pub use token::{JoinToken, Role, read_secret};

/// The path of the install script on the admin port.
pub const SCRIPT_PATH: &str = "/install.sh";
/// The path of the archive of the core's own release.
pub const ARCHIVE_PATH: &str = "/tributary.tar.gz";
