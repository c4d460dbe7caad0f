//! Writes the configuration as YAML with comments, which can be parsed again.
//!
//! `section!` declares a section: its fields, their descriptions and defaults. From this it
//! generates the struct, its `Default`, its parser and its YAML.

use std::collections::BTreeMap;
use std::fmt::Write;

use tributary_model::Duration;

use crate::Size;

/// Writes YAML, with the indentation of the current section.
#[derive(Default)]
pub(crate) struct YamlWriter {
    text: String,
    depth: usize,
}

/// A value that can be written as YAML: on the line of its field, or as a section below it.
pub(crate) trait ToYaml {
    fn write_yaml(&self, yaml: &mut YamlWriter);
}

impl YamlWriter {
    /// Returns the YAML of a whole configuration.
    pub(crate) fn write(root: &impl ToYaml) -> String {
        let mut yaml = YamlWriter::default();
        root.write_yaml(&mut yaml);
        yaml.text.trim_start().to_owned()
    }

    pub(crate) fn field(&mut self, name: &str, about: &[&str], value: &impl ToYaml) {
        let indent = "  ".repeat(self.depth);
        for line in about {
            let _ = writeln!(self.text, "{indent}#{line}");
        }
        let _ = write!(self.text, "{indent}{name}:");
        self.depth += 1;
        value.write_yaml(self);
        self.depth -= 1;
    }

    pub(crate) fn begin_section(&mut self) {
        self.text.push('\n');
    }

    pub(crate) fn value(&mut self, value: impl std::fmt::Display) {
        let _ = writeln!(self.text, " {value}");
    }
}

impl ToYaml for Duration {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(self);
    }
}

impl ToYaml for Size {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(self);
    }
}

impl ToYaml for u64 {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(self);
    }
}

impl ToYaml for bool {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(self);
    }
}

impl ToYaml for String {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(quoted(self));
    }
}

impl ToYaml for Vec<Duration> {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        let entries: Vec<_> = self.iter().map(Duration::to_string).collect();
        yaml.value(format_args!("[{}]", entries.join(", ")));
    }
}

impl ToYaml for Vec<String> {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        let entries: Vec<_> = self.iter().map(|text| quoted(text)).collect();
        yaml.value(format_args!("[{}]", entries.join(", ")));
    }
}

impl ToYaml for BTreeMap<String, String> {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        let entries: Vec<_> = self
            .iter()
            .map(|(name, value)| format!("{}: {}", quoted(name), quoted(value)))
            .collect();
        yaml.value(format_args!("{{{}}}", entries.join(", ")));
    }
}

/// Quotes a string as in JSON, which is valid YAML.
pub(crate) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Declares a section of the configuration.
macro_rules! section {
    (
        $(#[doc = $about:literal])*
        pub struct $name:ident {
            $( $(#[doc = $doc:literal])+ pub $field:ident: $type:ty = $default:expr, )+
        }
    ) => {
        $(#[doc = $about])*
        #[derive(Clone, Debug, PartialEq, serde::Deserialize)]
        #[cfg_attr(test, derive(schemars::JsonSchema))]
        #[serde(default, deny_unknown_fields)]
        pub struct $name {
            $( $(#[doc = $doc])+ pub $field: $type, )+
        }

        impl Default for $name {
            fn default() -> Self {
                $name { $( $field: $default, )+ }
            }
        }

        impl $crate::yaml::ToYaml for $name {
            fn write_yaml(&self, yaml: &mut $crate::yaml::YamlWriter) {
                yaml.begin_section();
                $( yaml.field(stringify!($field), &[$($doc),+], &self.$field); )+
            }
        }
    };
}

/// Declares an enum whose values are words in the configuration.
macro_rules! choice {
    (
        $(#[doc = $about:literal])*
        pub enum $name:ident { $( $variant:ident = $word:literal, )+ }
    ) => {
        $(#[doc = $about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
        #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema))]
        pub enum $name {
            $( #[serde(rename = $word)] $variant, )+
        }

        impl $name {
            pub const ALL: &[$name] = &[$( $name::$variant, )+];

            pub fn word(self) -> &'static str {
                match self { $( $name::$variant => $word, )+ }
            }
        }

        impl $crate::yaml::ToYaml for $name {
            fn write_yaml(&self, yaml: &mut $crate::yaml::YamlWriter) {
                self.word().write_yaml(yaml);
            }
        }
    };
}

impl ToYaml for &str {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(self);
    }
}

pub(crate) use choice;
pub(crate) use section;
