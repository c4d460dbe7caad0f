//! The fields of a rule file with their lines, before they are checked.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, DeserializeOwned, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_saphyr::{Spanned, UserMessageFormatter};
use thiserror::Error;

/// How large the texts of a file may become through aliases, in bytes: so much, or the size of the
/// file times a factor.
const MIN_EXPANDED_BYTES: usize = 8 << 20;
const EXPANSION_FACTOR: usize = 16;
/// How many keys and values the aliases of a file may stand for: so many, or one for each four bytes.
const MIN_REPEATED_NODES: usize = 100_000;

pub(super) type Text = Spanned<String>;
pub(super) type TextMap = BTreeMap<String, Spanned<Option<String>>>;

/// Declares a mapping whose fields are all optional. It collects unknown fields, so that one
/// mistake does not hide the others.
macro_rules! mapping {
    ($name:ident { $($field:ident $key:literal: $type:ty,)+ }) => {
        #[derive(Default)]
        pub(super) struct $name {
            $(pub(super) $field: Option<$type>,)+
            pub(super) unknown: Vec<Text>,
        }

        impl $name {
            pub(super) const FIELDS: &[&str] = &[$($key),+];
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                deserializer.deserialize_map($name::default())
            }
        }

        impl<'de> Visitor<'de> for $name {
            type Value = Self;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "the fields {}", Self::FIELDS.join(", "))
            }

            fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
                while let Some(key) = map.next_key::<Text>()? {
                    match key.value.as_str() {
                        $($key => self.$field = map.next_value()?,)+
                        _ => {
                            map.next_value::<IgnoredAny>()?;
                            self.unknown.push(key);
                        }
                    }
                }
                Ok(self)
            }
        }
    };
}

// A document is a plain file, a Kubernetes resource, or a list of resources as `kubectl` prints it.
mapping!(FileFields {
    groups "groups": Vec<Spanned<GroupFields>>,
    api_version "apiVersion": IgnoredAny,
    kind "kind": Text,
    metadata "metadata": IgnoredAny,
    spec "spec": SpecFields,
    status "status": IgnoredAny,
    items "items": Vec<FileFields>,
});

mapping!(SpecFields {
    groups "groups": Vec<Spanned<GroupFields>>,
});

mapping!(GroupFields {
    name "name": Text,
    interval "interval": Text,
    query_offset "query_offset": Text,
    limit "limit": Text,
    labels "labels": TextMap,
    on_edges "on_edges": Text,
    rules "rules": Vec<Spanned<RuleFields>>,
});

mapping!(RuleFields {
    record "record": Text,
    alert "alert": Text,
    expr "expr": Text,
    pending "for": Text,
    keep_firing "keep_firing_for": Text,
    labels "labels": TextMap,
    annotations "annotations": TextMap,
});

/// The first mistake in a YAML text. The message has its path and its line.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct YamlError(String);

pub(crate) fn read_yaml<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    let mut path = String::new();
    // Files of SLOs are stored as text, and 0.1.0 has accepted numbers and booleans in quotes.
    let mut options = limited(text);
    options.coerce_quoted_scalars = true;
    let read = serde_saphyr::with_deserializer_from_str_with_options(text, options, |reader| {
        serde_path_to_error::deserialize(reader).map_err(|error| {
            path =
                error.path().to_string().replace(".value", "").trim_matches(['.', '?']).to_owned();
            error.into_inner()
        })
    });
    read.map_err(|error| {
        let message = error.without_snippet().render_with_formatter(&UserMessageFormatter);
        YamlError(if path.is_empty() { message } else { format!("{path}: {message}") })
    })
}

/// Reads all documents of a text that are not empty.
pub(super) fn read_documents<T: DeserializeOwned>(text: &str) -> Result<Vec<T>, YamlError> {
    serde_saphyr::from_multiple_with_options(text, limited(text)).map_err(|error| {
        let has_several =
            serde_saphyr::from_multiple_with_options::<IgnoredAny>(text, limited(text))
                .is_ok_and(|documents| documents.len() > 1);
        // Only `read_yaml` reports the path to the mistake.
        let with_path = if has_several { None } else { read_yaml::<T>(text).err() };
        with_path.unwrap_or_else(|| {
            YamlError(error.without_snippet().render_with_formatter(&UserMessageFormatter))
        })
    })
}

/// The options with which the aliases of a small text cannot take much memory.
fn limited(text: &str) -> serde_saphyr::Options {
    let bytes = MIN_EXPANDED_BYTES.max(EXPANSION_FACTOR * text.len());
    serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_total_scalar_bytes: bytes,
            max_recorded_anchor_bytes: bytes,
        },
        alias_limits: serde_saphyr::alias_limits! {
            max_total_replayed_events: MIN_REPEATED_NODES.max(text.len() / 4),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_may_repeat_a_text_but_not_without_bounds() {
        let read = |aliases: usize| {
            let text = format!("[&a {}{}]", "x".repeat(90_000), ", *a".repeat(aliases));
            [read_yaml::<Vec<String>>(&text).is_ok(), read_documents::<Vec<String>>(&text).is_ok()]
        };
        assert_eq!([read(80), read(100)], [[true; 2], [false; 2]]);
    }
}
