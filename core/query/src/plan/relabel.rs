//! `label_replace` and `label_join`.

use regex_automata::meta::Regex;
use regex_automata::util::captures::Captures;
use regex_automata::util::interpolate;
use tributary_model::{Labels, Limit, LimitExceeded};
use tributary_selection::{REGEX_SIZE_LIMIT_BYTES, guarded_search};

use crate::error::Error;
use crate::parse::from_go;

/// How a label is computed from others.
#[derive(Clone, Debug)]
pub(crate) enum Relabel {
    Replace { to: String, replacement: String, from: String, regex: Regex },
    Join { to: String, separator: String, from: Vec<String> },
}

impl PartialEq for Relabel {
    /// Treats no two relabelings as equal. It exists only so that tests can compare other
    /// operations.
    fn eq(&self, _: &Self) -> bool {
        false
    }
}

impl Relabel {
    /// The name of the label that the function sets.
    pub(crate) fn target(&self) -> &str {
        let (Relabel::Replace { to, .. } | Relabel::Join { to, .. }) = self;
        to
    }

    pub(crate) fn replace(
        to: String,
        replacement: String,
        from: String,
        pattern: &str,
    ) -> Result<Self, Error> {
        let invalid = |error: String| {
            Error::Function(format!(
                "invalid regular expression in label_replace(): {pattern}: {error}"
            ))
        };
        let regex = Regex::builder()
            .configure(Regex::config().nfa_size_limit(Some(REGEX_SIZE_LIMIT_BYTES)))
            .build(&format!("^(?s:{})$", from_go(pattern)));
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

    /// About the most work that [`Self::apply`] has with these labels, in the time of computing one
    /// cell. At worst, a search visits the whole automaton for each byte.
    pub(crate) fn most_work(&self, labels: &Labels) -> usize {
        let search = match self {
            Relabel::Replace { from, regex, .. } => {
                labels.get(from).unwrap_or_default().len() * (regex.memory_usage() / 64)
            }
            Relabel::Join { from, .. } => from.len(),
        };
        1 + labels.bytes() / 64 + search
    }

    /// Sets the target label in `labels`, and returns its size in bytes, or 0 if the regular
    /// expression does not match. The length of the value is checked before it is built.
    pub(crate) fn apply(&self, labels: &mut Labels) -> Result<usize, LimitExceeded> {
        let (to, value) = match self {
            Relabel::Replace { to, replacement, from, regex } => {
                let text = labels.get(from).unwrap_or_default();
                let mut found = regex.create_captures();
                guarded_search(regex.memory_usage(), text, || regex.captures(text, &mut found));
                if !found.is_match() {
                    return Ok(0);
                }
                (to, expand(replacement, text, regex, &found)?)
            }
            Relabel::Join { to, separator, from } => {
                let values: Vec<_> =
                    from.iter().map(|name| labels.get(name).unwrap_or_default()).collect();
                let separators = values.len().saturating_sub(1) * separator.len();
                let length = separators + values.iter().map(|value| value.len()).sum::<usize>();
                Limit::RESULT_LABEL_LENGTH.check(length)?;
                (to, values.join(separator))
            }
        };
        labels.set(to, &value);
        Ok(to.len() + value.len())
    }
}

/// Replaces `$1` and `${name}` by what the groups of the expression have found.
fn expand(
    replacement: &str,
    text: &str,
    regex: &Regex,
    found: &Captures,
) -> Result<String, LimitExceeded> {
    let limit = Limit::RESULT_LABEL_LENGTH;
    let mut value = String::new();
    let mut omitted = 0;
    interpolate::string(
        replacement,
        |group, value| {
            let part = found.get_group(group).map_or("", |span| &text[span.range()]);
            if value.len() > limit.allowed { omitted += part.len() } else { value.push_str(part) }
        },
        |name| regex.group_info().to_index(found.pattern().expect("it matches"), name),
        &mut value,
    );
    limit.check(value.len() + omitted)?;
    Ok(value)
}
