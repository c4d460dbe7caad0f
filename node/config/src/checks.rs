//! Checks the values of a parsed configuration, and collects all that are invalid.

use std::fmt::Display;
use std::ops::RangeInclusive;

use tributary_model::{SpanProcessing, Tenant};
use tributary_tls::ClientTls;

use crate::yaml::quoted;

/// A value that is not accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidValue {
    /// The path of the field, such as `edge.histogram.bounds[3]`.
    pub path: String,
    pub value: String,
    /// A description of the accepted values.
    pub accepted: String,
}

/// Collects the invalid values of all sections.
#[derive(Default)]
pub(crate) struct Checks {
    sections: Vec<String>,
    invalid: Vec<InvalidValue>,
}

impl Checks {
    pub(crate) fn section(&mut self, name: &str, check: impl FnOnce(&mut Checks)) {
        self.sections.push(name.into());
        check(self);
        self.sections.pop();
    }

    /// Reports an invalid value.
    pub(crate) fn invalid(
        &mut self,
        field: &str,
        value: impl Display,
        accepted: impl Into<String>,
    ) {
        let path =
            self.sections.iter().map(String::as_str).chain([field]).collect::<Vec<_>>().join(".");
        self.invalid.push(InvalidValue {
            path,
            value: value.to_string(),
            accepted: accepted.into(),
        });
    }

    /// Checks that a value is in a range.
    pub(crate) fn within<T: PartialOrd + Display>(
        &mut self,
        field: &str,
        value: T,
        accepted: RangeInclusive<T>,
    ) {
        if !accepted.contains(&value) {
            let (least, most) = accepted.into_inner();
            self.invalid(field, value, format!("from {least} to {most}"));
        }
    }

    /// Checks the number of entries in a list.
    pub(crate) fn count(&mut self, field: &str, found: usize, accepted: RangeInclusive<usize>) {
        if !accepted.contains(&found) {
            let (least, most) = accepted.into_inner();
            self.invalid(field, format_args!("{found} entries"), format!("from {least} to {most}"));
        }
    }

    /// Checks the name of a tenant to which the configuration gives access.
    pub(crate) fn tenant(&mut self, field: &str, name: &str) {
        if Tenant::new(name).ok().is_none_or(|tenant| tenant.is_system()) {
            self.invalid(field, quoted(name), "the name of a tenant other than system");
        }
    }

    /// Checks a regular expression.
    pub(crate) fn pattern(&mut self, field: &str, pattern: &str) {
        if let Err(error) = SpanProcessing::compile(pattern) {
            // The lines before the last one mark the position of the error.
            let error = error.to_string();
            let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
            self.invalid(field, quoted(pattern), format!("a regular expression ({reason})"));
        }
    }

    /// Checks the field `tls` of a server that the node connects to.
    pub(crate) fn client_tls(&mut self, tls: &ClientTls) {
        if tls.cert_file.is_empty() != tls.key_file.is_empty() {
            let accepted = "both cert_file and key_file, or neither";
            self.invalid("tls", "only one of them", accepted);
        }
    }

    pub(crate) fn into_invalid_values(self) -> Vec<InvalidValue> {
        self.invalid
    }
}
