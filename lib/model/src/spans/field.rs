//! The fields that identify a group, under fixed names that do not depend on the
//! [`Naming`](crate::Naming). Groups are indexed by these names.

use std::borrow::Cow;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field<'a> {
    /// The metric family, whose value is its [key](crate::Family::key). This field becomes no
    /// label.
    Family,
    Service,
    SpanName,
    Kind,
    Status,
    /// A dimension, with its attribute's name.
    Dimension(&'a str),
    /// An external label of the edge, with its name.
    External(&'a str),
    /// A label of a group of [`Family::Otlp`](crate::Family::Otlp), which is never renamed.
    Label(&'a str),
}

const DIMENSION: &str = "dimension/";
const EXTERNAL: &str = "external/";
const LABEL: &str = "label/";

impl<'a> Field<'a> {
    pub fn name(self) -> Cow<'static, str> {
        match self {
            Field::Family => "family".into(),
            Field::Service => "service".into(),
            Field::SpanName => "span name".into(),
            Field::Kind => "kind".into(),
            Field::Status => "status".into(),
            Field::Dimension(name) => format!("{DIMENSION}{name}").into(),
            Field::External(name) => format!("{EXTERNAL}{name}").into(),
            Field::Label(name) => format!("{LABEL}{name}").into(),
        }
    }

    /// Replaces `text` by the [name](Self::name), and reuses its memory.
    pub fn write_name(self, text: &mut String) {
        text.clear();
        match self {
            Field::Dimension(name) => text.extend([DIMENSION, name]),
            Field::External(name) => text.extend([EXTERNAL, name]),
            other => text.push_str(&other.name()),
        }
    }

    pub fn from_name(name: &'a str) -> Option<Self> {
        Some(match name {
            "family" => Field::Family,
            "service" => Field::Service,
            "span name" => Field::SpanName,
            "kind" => Field::Kind,
            "status" => Field::Status,
            _ => {
                let dimension = name.strip_prefix(DIMENSION).map(Field::Dimension);
                let label = name.strip_prefix(LABEL).map(Field::Label);
                dimension.or(label).or(name.strip_prefix(EXTERNAL).map(Field::External))?
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip() {
        let fields = [
            Field::Family,
            Field::Service,
            Field::SpanName,
            Field::Kind,
            Field::Status,
            Field::Dimension("service"),
            Field::External("dimension/region"),
        ];
        for field in fields {
            assert_eq!(Field::from_name(&field.name()), Some(field));
        }
        assert_eq!(Field::from_name("le"), None);
    }
}
