//! The HTTP client for the servers that a user names: destinations, Alertmanagers, targets of
//! remote write and sources of imports (decision 0070).
//!
//! ```text
//! EndpointSettings ─▶ Endpoint: secrets, TLS, proxy, signature ─▶ Response ─▶ Outcome
//! ```
//!
//! An [`Endpoint`] sends a request once. The caller repeats it after a
//! [`Backoff`](tributary_runtime::Backoff), so that the simulator runs the retries without this
//! crate.

mod endpoint;
mod error;
mod placeholders;
mod response;
mod settings;
mod signer;
mod tls;

pub use endpoint::{Endpoint, Request};
pub use error::{SettingsError, root_cause};
pub use placeholders::fill_in;
pub use response::Response;
pub use settings::{BasicAuth, EndpointSettings, SigV4};
pub use tls::{builder, builder_with_tls, is_https};
