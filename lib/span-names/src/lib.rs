//! Templates for span names with ids in them, such as `GET /users/*/orders/*`. No IO, no clock.
//!
//! ```text
//! edge: name ─▶ TemplateMatcher ─▶ the name that is counted
//!         └───▶ NameSample ─▶ core: propose ─▶ ServiceTemplates ─tenant registry─▶ all edges
//! ```
//!
//! Decision 0092 explains the method.

mod learner;
mod matcher;
mod sample;
mod templates;
mod tokens;

pub use learner::{NamesInUse, Proposal, propose};
pub use matcher::{TemplateMatcher, with_route};
pub use sample::{NameSample, ServiceNameSample};
pub use templates::{ServiceTemplates, Template, TemplateChanges, TemplateState};
pub use tokens::{check_wildcards, has_id};
