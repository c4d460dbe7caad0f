//! An entry of a tenant's `metrics.dimensions`: a name, or a mapping as in the Collector's span
//! metrics connector.

use serde::{Deserialize, Serialize};
use tributary_model::SpanProcessing;

use crate::checks::Checks;
use crate::sections::edge::{check_attribute, check_attributes};
use crate::yaml::quoted;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "the name of an attribute, a mapping with name and perhaps default, or a mapping with glob"
)]
/// The name of an attribute, a name with a value for spans that lack it, or a glob for names.
pub(crate) enum Dimension {
    Name(String),
    Named {
        name: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        default: Option<String>,
    },
    Glob {
        glob: String,
    },
}

/// Returns the attribute names of a list of dimensions, and moves its defaults and globs into
/// `rules`.
pub(crate) fn split(dimensions: Vec<Dimension>, rules: &mut SpanProcessing) -> Vec<String> {
    let mut names = Vec::new();
    for dimension in dimensions {
        match dimension {
            Dimension::Name(name) => names.push(name),
            Dimension::Named { name, default } => {
                if let Some(value) = default {
                    rules.dimension_defaults.insert(name.clone(), value);
                }
                names.push(name);
            }
            Dimension::Glob { glob } => rules.dimension_globs.push(glob),
        }
    }
    names
}

/// Builds the list of dimensions from the attribute names, and from the defaults and globs in
/// `rules`. It is the reverse of [`split`].
pub(crate) fn join(names: Vec<String>, rules: &SpanProcessing) -> Vec<Dimension> {
    let named = names.into_iter().map(|name| match rules.dimension_defaults.get(&name) {
        Some(value) => Dimension::Named { name, default: Some(value.clone()) },
        None => Dimension::Name(name),
    });
    let globs = rules.dimension_globs.iter().map(|glob| Dimension::Glob { glob: glob.clone() });
    named.chain(globs).collect()
}

pub(crate) fn check(dimensions: &[Dimension], checks: &mut Checks) {
    let attributes: Vec<_> = dimensions
        .iter()
        .map(|dimension| match dimension {
            Dimension::Name(name) | Dimension::Named { name, .. } => name.clone(),
            Dimension::Glob { glob } => glob.clone(),
        })
        .collect();
    check_attributes("dimensions", &attributes, checks);
    for (at, dimension) in dimensions.iter().enumerate() {
        let field = format!("dimensions[{at}]");
        match dimension {
            Dimension::Glob { glob } if glob.contains(['[', '{', '\\']) => {
                checks.invalid(
                    &field,
                    quoted(glob),
                    "a glob with no other wildcards than *, ** and ?",
                );
            }
            Dimension::Named { default: Some(value), .. } => {
                check_attribute(&format!("{field}.default"), value, checks);
            }
            _ => {}
        }
    }
}
