//! Finds the lines of invalid values. They are detected after parsing, when the lines are no longer
//! known.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_saphyr::Spanned;

use crate::checks::InvalidValue;

/// Adds its line to each value. `None` if the value is not in the file.
pub(crate) fn with_lines(
    text: &str,
    values: Vec<InvalidValue>,
) -> Vec<(Option<u64>, InvalidValue)> {
    let mut lines = BTreeMap::new();
    // The text is valid YAML, since it was parsed before.
    if let Ok(root) = serde_saphyr::from_str::<Spanned<Node>>(text) {
        add_lines(&root, String::new(), &mut lines);
    }
    values.into_iter().map(|value| (lines.get(&value.path).copied(), value)).collect()
}

/// Any YAML node, without its scalar values.
enum Node {
    Map(Vec<(String, Spanned<Node>)>),
    List(Vec<Spanned<Node>>),
    Scalar,
}

/// Adds the lines of a node and of all below it, by path.
fn add_lines(node: &Spanned<Node>, path: String, lines: &mut BTreeMap<String, u64>) {
    match &node.value {
        Node::Map(fields) => {
            for (name, field) in fields {
                let below = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                add_lines(field, below, lines);
            }
        }
        Node::List(entries) => {
            for (at, entry) in entries.iter().enumerate() {
                add_lines(entry, format!("{path}[{at}]"), lines);
            }
        }
        Node::Scalar => {}
    }
    lines.insert(path, node.referenced.line());
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Any;
        impl<'de> Visitor<'de> for Any {
            type Value = Node;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("any value")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Node, A::Error> {
                let mut fields = Vec::new();
                while let Some(field) = map.next_entry()? {
                    fields.push(field);
                }
                Ok(Node::Map(fields))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Node, A::Error> {
                let mut entries = Vec::new();
                while let Some(entry) = seq.next_element()? {
                    entries.push(entry);
                }
                Ok(Node::List(entries))
            }

            fn visit_bool<E>(self, _: bool) -> Result<Node, E> {
                Ok(Node::Scalar)
            }

            fn visit_i64<E>(self, _: i64) -> Result<Node, E> {
                Ok(Node::Scalar)
            }

            fn visit_u64<E>(self, _: u64) -> Result<Node, E> {
                Ok(Node::Scalar)
            }

            fn visit_f64<E>(self, _: f64) -> Result<Node, E> {
                Ok(Node::Scalar)
            }

            fn visit_str<E>(self, _: &str) -> Result<Node, E> {
                Ok(Node::Scalar)
            }

            fn visit_unit<E>(self) -> Result<Node, E> {
                Ok(Node::Scalar)
            }

            fn visit_none<E>(self) -> Result<Node, E> {
                Ok(Node::Scalar)
            }
        }
        deserializer.deserialize_any(Any)
    }
}
