//! The warnings of a response.

use std::fmt;

use serde::{Serialize, Serializer};

/// A problem because of which a result may be wrong or incomplete. Clients get only its text, as in
/// Prometheus. Tributary's own readers decide by its kind whether to wait, or to go on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning {
    pub text: String,
    pub kind: WarningKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WarningKind {
    /// Data is missing for now, because an edge is late or a shard cannot be read. The same query
    /// may find it later.
    Incomplete,
    /// Recorded series lack the data of an outage, until their rules are evaluated again.
    Unhealed,
    /// The cluster has lost data, so waiting does not help.
    Lost,
    /// All data was read, but the query or a setting should be changed.
    Advice,
}

impl Warning {
    pub fn new(kind: WarningKind, text: impl Into<String>) -> Self {
        Warning { text: text.into(), kind }
    }

    pub fn incomplete(text: impl Into<String>) -> Self {
        Warning::new(WarningKind::Incomplete, text)
    }

    pub fn advice(text: impl Into<String>) -> Self {
        Warning::new(WarningKind::Advice, text)
    }

    pub fn is_incomplete(&self) -> bool {
        self.kind == WarningKind::Incomplete
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Serialize for Warning {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}
