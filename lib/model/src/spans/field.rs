//! The fields that identify a group, under fixed names that do not depend on the
//! [`Naming`](crate::Naming). Groups are indexed by these names.

use std::borrow::Cow;

use crate::spans::family::Family;
use crate::spans::group::Group;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field<'a> {
    /// The metric family, whose value is its [key](Family::key). This field becomes no label.
    Family,
    Service,
    SpanName,
    Kind,
    Status,
    /// A dimension, with its attribute's name.
    Dimension(&'a str),
    /// An external label of the edge, with its name.
    External(&'a str),
    /// A label of a group of [`Family::Otlp`], which is never renamed.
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

impl Group {
    /// All fields of the group with their values.
    pub fn fields(&self) -> impl Iterator<Item = (Field<'_>, &str)> {
        let is_of_spans = self.family == Family::Spans;
        let has_status = self.family.has_kind_and_status();
        let own = [
            (!is_of_spans).then_some((Field::Family, self.family.key())),
            Some((Field::Service, self.service.as_str())),
            self.family.has_span_name().then_some((Field::SpanName, &self.span_name)),
            has_status.then_some((Field::Kind, self.kind.name())),
            has_status.then_some((Field::Status, self.status.name())),
        ];
        let field = if self.family == Family::Otlp { Field::Label } else { Field::Dimension };
        let dimensions = self.dimensions.iter().map(move |(name, value)| (field(name), value));
        let external = self.external.iter().map(|(name, value)| (Field::External(name), value));
        own.into_iter().flatten().chain(dimensions).chain(external)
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
