//! Any YAML value with its line. It finds the lines of invalid values, which are detected after
//! parsing, and reads the files of other programs.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_saphyr::{Spanned, UserMessageFormatter};

use crate::checks::InvalidValue;

pub struct YamlNode {
    /// The line of the node's key in a mapping, or else the line of its value.
    pub line: u64,
    /// The line in which the node's value begins.
    value_line: u64,
    content: Content,
}

enum Content {
    Map(Vec<(String, YamlNode)>),
    List(Vec<YamlNode>),
    /// The text of a string, a number or a boolean, or `None` for null.
    Scalar(Option<String>),
}

impl YamlNode {
    pub fn parse(text: &str) -> Result<Self, String> {
        let root = serde_saphyr::from_str::<Spanned<Content>>(text);
        root.map(YamlNode::from)
            .map_err(|error| error.without_snippet().render_with_formatter(&UserMessageFormatter))
    }

    /// Parses the YAML in a block of text, and counts its lines as those of the outer file.
    pub fn parse_text(&self) -> Option<Result<Self, String>> {
        Some(Self::parse(&format!("{}{}", "\n".repeat(self.line as usize), self.text()?)))
    }

    pub fn get(&self, key: &str) -> Option<&YamlNode> {
        self.fields().find(|(name, _)| *name == key).map(|(_, field)| field)
    }

    /// The keys and values of this node. There are none unless it is a mapping.
    pub fn fields(&self) -> impl Iterator<Item = (&str, &YamlNode)> {
        let fields = if let Content::Map(fields) = &self.content { &fields[..] } else { &[] };
        fields.iter().map(|(name, field)| (name.as_str(), field))
    }

    /// The entries of this node. There are none unless it is a list.
    pub fn entries(&self) -> impl Iterator<Item = &YamlNode> {
        if let Content::List(entries) = &self.content { entries.iter() } else { [].iter() }
    }

    /// The text of a string, a number or a boolean.
    pub fn text(&self) -> Option<&str> {
        if let Content::Scalar(text) = &self.content { text.as_deref() } else { None }
    }

    /// Adds the lines of this node and of all below it, by path.
    fn add_lines(&self, path: String, lines: &mut BTreeMap<String, u64>) {
        for (name, field) in self.fields() {
            let below = if path.is_empty() { name.into() } else { format!("{path}.{name}") };
            field.add_lines(below, lines);
        }
        for (at, entry) in self.entries().enumerate() {
            entry.add_lines(format!("{path}[{at}]"), lines);
        }
        lines.insert(path, self.value_line);
    }
}

/// Pairs each invalid value with its line in `text`, or with `None` if the file does not have the
/// value.
pub(crate) fn with_lines(
    text: &str,
    values: Vec<InvalidValue>,
) -> Vec<(Option<u64>, InvalidValue)> {
    let mut lines = BTreeMap::new();
    // The text is valid YAML, since it was parsed before.
    if let Ok(root) = YamlNode::parse(text) {
        root.add_lines(String::new(), &mut lines);
    }
    values.into_iter().map(|value| (lines.get(&value.path).copied(), value)).collect()
}

impl From<Spanned<Content>> for YamlNode {
    fn from(node: Spanned<Content>) -> Self {
        let line = node.referenced.line();
        YamlNode { line, value_line: line, content: node.value }
    }
}

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Any;
        impl<'de> Visitor<'de> for Any {
            type Value = Content;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("any value")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Content, A::Error> {
                let mut fields = Vec::new();
                while let Some((key, field)) =
                    map.next_entry::<Spanned<String>, Spanned<Content>>()?
                {
                    fields.push((
                        key.value,
                        YamlNode { line: key.referenced.line(), ..field.into() },
                    ));
                }
                Ok(Content::Map(fields))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Content, A::Error> {
                let mut entries = Vec::new();
                while let Some(entry) = seq.next_element::<Spanned<Content>>()? {
                    entries.push(entry.into());
                }
                Ok(Content::List(entries))
            }

            fn visit_bool<E>(self, value: bool) -> Result<Content, E> {
                Ok(Content::Scalar(Some(value.to_string())))
            }

            fn visit_i64<E>(self, value: i64) -> Result<Content, E> {
                Ok(Content::Scalar(Some(value.to_string())))
            }

            fn visit_u64<E>(self, value: u64) -> Result<Content, E> {
                Ok(Content::Scalar(Some(value.to_string())))
            }

            fn visit_f64<E>(self, value: f64) -> Result<Content, E> {
                Ok(Content::Scalar(Some(value.to_string())))
            }

            fn visit_str<E>(self, value: &str) -> Result<Content, E> {
                Ok(Content::Scalar(Some(value.to_string())))
            }

            fn visit_unit<E>(self) -> Result<Content, E> {
                Ok(Content::Scalar(None))
            }

            fn visit_none<E>(self) -> Result<Content, E> {
                Ok(Content::Scalar(None))
            }
        }
        deserializer.deserialize_any(Any)
    }
}
