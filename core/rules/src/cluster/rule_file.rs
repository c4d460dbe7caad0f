//! A rule file of a tenant: its parsed rule groups, or the reason why it has none.

use std::sync::Arc;

use thiserror::Error;
use tributary_model::LimitExceeded;

use super::document::DocumentError;
use crate::definition::{InvalidFile, Rule, RuleGroup};
use crate::slo::InvalidObjectives;

/// The prefix of the names of the rule files that Tributary provides itself.
pub const BUILT_IN: &str = "built-in/";

pub(crate) struct RuleFile {
    pub(crate) name: String,
    pub(crate) parsed: Result<Arc<ParsedFile>, UnreadableFile>,
}

/// The rule groups of a text. Tenants with equal files share them, as those with the default
/// objectives do.
pub(crate) struct ParsedFile {
    pub(crate) groups: Vec<Arc<RuleGroup>>,
    /// What the rule groups count towards the limit `rule_memory`.
    pub(crate) bytes: usize,
}

/// Why the rules of a file cannot be loaded. Another release may have accepted a stored one, or a
/// limit may have been lowered since.
#[derive(Debug, Error)]
pub(crate) enum UnreadableFile {
    #[error(transparent)]
    Document(#[from] DocumentError),
    #[error(transparent)]
    Objectives(#[from] InvalidObjectives),
    #[error("{0}: give the services fewer different objectives, or ask an operator to raise it")]
    TooManyObjectives(LimitExceeded),
    #[error("{}", .0.mistakes.join("; "))]
    Rules(InvalidFile),
    #[error(
        "{0}: name the metric in each selector, give rules different names, or ask an operator to \
         raise the limit"
    )]
    Dependencies(LimitExceeded),
    #[error("its rules are paused")]
    Paused,
}

impl RuleFile {
    pub(crate) fn is_built_in(&self) -> bool {
        self.name.starts_with(BUILT_IN)
    }

    pub(crate) fn is_paused(&self) -> bool {
        matches!(self.parsed, Err(UnreadableFile::Paused))
    }

    pub(crate) fn groups(&self) -> &[Arc<RuleGroup>] {
        self.parsed.as_ref().map_or(&[], |parsed| &parsed.groups)
    }

    pub(crate) fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.groups().iter().flat_map(|group| &group.rules)
    }

    /// A sentence that says why the rules of a stored file are not evaluated, if so. A pause has
    /// a sentence of its own.
    pub(crate) fn problem(&self) -> Option<String> {
        let error = self.parsed.as_ref().err().filter(|_| !self.is_paused())?;
        Some(format!(
            "the rule file {} cannot be loaded, so its rules are not evaluated ({error}): correct it and apply it again, or go back to the limits and the release with which it was accepted",
            self.name
        ))
    }

    /// The mistakes for which a change of this file is refused, if it has any.
    pub(crate) fn mistakes(&self) -> Option<InvalidFile> {
        let mistakes = match self.parsed.as_ref().err()? {
            UnreadableFile::Rules(invalid) => invalid.mistakes.clone(),
            other => vec![other.to_string()],
        };
        Some(InvalidFile { file: self.name.clone(), mistakes })
    }
}
