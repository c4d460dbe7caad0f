//! Single sign-on with OpenID Connect (decision 0093).
//!
//! ```text
//! web UI ── code flow with PKCE ─┬─▶ provider ─▶ ID token ─▶ session, encrypted ─┬─▶ groups ─▶ roles
//! ctl ───── device flow ─────────┘                                               │
//! Grafana ─ a token of the provider ─────────────────────────────────────────────┘
//! ```
//!
//! The cluster keeps no users and no sessions. A client holds its session, which every core can
//! decrypt. It gives access for `max_age`, after which the provider is asked again.

mod cookies;
mod error;
pub mod fuzzing;
mod options;
mod provider;
mod routes;
mod session;
mod sign_in;
mod signatures;
mod token;

pub use error::SignInError;
pub use options::Options;
pub use routes::routes;
pub use sign_in::{DeviceFlow, DevicePoll, SignIn, SignedIn};
