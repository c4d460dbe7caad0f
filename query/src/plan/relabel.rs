//! `label_replace` and `label_join`.

use regex_automata::meta::Regex;
use regex_automata::util::captures::Captures;
use regex_automata::util::interpolate;
use tributary_spanmetrics::Labels;
use tributary_store::REGEX_SIZE_LIMIT_BYTES;

use crate::error::Error;

/// How a label is computed from others.
#[derive(Clone, Debug)]
pub(crate) enum Relabel {
    Replace { to: String, replacement: String, from: String, regex: Regex },
    Join { to: String, separator: String, from: Vec<String> },
}

impl PartialEq for Relabel {
    /// Only used in tests of other operations.
    fn eq(&self, _: &Self) -> bool {
        false
    }
}

impl Relabel {
    pub(crate) fn replace([to, replacement, from, pattern]: [String; 4]) -> Result<Self, Error> {
        let invalid = |error: String| {
            Error::Function(format!(
                "invalid regular expression in label_replace(): {pattern}: {error}"
            ))
        };
        let regex = Regex::builder()
            .configure(Regex::config().nfa_size_limit(Some(REGEX_SIZE_LIMIT_BYTES)))
            .build(&format!("^(?s:{pattern})$"));
        let regex = regex.map_err(|e| invalid(e.to_string()))?;
        if to.is_empty() {
            return Err(Error::Function(
                "invalid destination label name in label_replace(): ".into(),
            ));
        }
        Ok(Relabel::Replace { to, replacement, from, regex })
    }

    pub(crate) fn join(to: String, separator: String, from: Vec<String>) -> Result<Self, Error> {
        if to.is_empty() {
            Err(Error::Function("invalid destination label name in label_join(): ".into()))
        } else {
            Ok(Relabel::Join { to, separator, from })
        }
    }

    pub(crate) fn apply(&self, labels: &mut Labels) {
        match self {
            Relabel::Replace { to, replacement, from, regex } => {
                let text = labels.get(from).unwrap_or_default();
                let mut found = regex.create_captures();
                regex.captures(text, &mut found);
                if found.is_match() {
                    let value = expand(replacement, text, regex, &found);
                    labels.set(to.as_str(), value);
                }
            }
            Relabel::Join { to, separator, from } => {
                let values: Vec<_> =
                    from.iter().map(|name| labels.get(name).unwrap_or_default()).collect();
                let value = values.join(separator);
                labels.set(to.as_str(), value);
            }
        }
    }
}

/// Replaces `$1` and `${name}` by what the groups of the expression have found.
fn expand(replacement: &str, text: &str, regex: &Regex, found: &Captures) -> String {
    let mut value = String::new();
    interpolate::string(
        replacement,
        |group, value| {
            value.push_str(found.get_group(group).map_or("", |span| &text[span.range()]));
        },
        |name| regex.group_info().to_index(found.pattern().expect("it matches"), name),
        &mut value,
    );
    value
}
