//! Rule groups as the ruler API of Cortex and Mimir exchanges them. They keep each field as it was
//! given, without defaults, so that a tool which compares them with its files finds no difference.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::file::number_repeated;
use super::yaml::{YamlError, read_documents, read_yaml};

type Texts = BTreeMap<String, Option<String>>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RulerGroup {
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    interval: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    query_offset: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Texts>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_edges: Option<bool>,
    rules: Option<Vec<RulerRule>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RulerRule {
    #[serde(skip_serializing_if = "Option::is_none")]
    record: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    alert: Option<String>,
    expr: String,
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    pending: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keep_firing_for: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Texts>,
    #[serde(skip_serializing_if = "Option::is_none")]
    annotations: Option<Texts>,
}

/// One YAML document of a rule file that was validated earlier: plain rule groups, a Kubernetes
/// resource, or a list of resources.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Document {
    groups: Option<Vec<RulerGroup>>,
    spec: Option<Box<Document>>,
    items: Option<Vec<Document>>,
}

impl RulerGroup {
    pub fn parse(text: &str) -> Result<Self, YamlError> {
        read_yaml(text)
    }

    /// The rule groups of a stored file.
    pub(crate) fn all_in(file: &str) -> Result<Vec<Self>, YamlError> {
        let documents = read_documents(file)?.into_iter();
        let mut groups: Vec<_> = documents.flat_map(Document::into_groups).collect();
        number_repeated(groups.iter_mut().map(|group| &mut group.name));
        Ok(groups)
    }

    pub(crate) fn file_with(groups: &[Self]) -> String {
        to_yaml(&BTreeMap::from([("groups", groups)]))
    }

    pub fn to_yaml(&self) -> String {
        to_yaml(self)
    }

    /// The YAML of rule groups by their namespaces.
    pub fn listing(namespaces: &BTreeMap<String, Vec<Self>>) -> String {
        to_yaml(namespaces)
    }
}

impl Document {
    fn into_groups(self) -> Vec<RulerGroup> {
        let nested =
            self.spec.map(|spec| *spec).into_iter().chain(self.items.into_iter().flatten());
        self.groups.into_iter().flatten().chain(nested.flat_map(Document::into_groups)).collect()
    }
}

fn to_yaml(value: &impl Serialize) -> String {
    serde_saphyr::to_string(value).expect("text and numbers can be encoded")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_text_survives_the_way_through_a_file(text in "(?s)(.{0,4}|[ \n:#{}'\"a1.-]{0,200}|null|no|0\\.10|~)") {
            let labels = Some(Texts::from([("team".into(), Some(text.clone()))]));
            let rule = RulerRule { expr: text.clone(), labels, ..RulerRule::default() };
            let group = RulerGroup { name: text, rules: Some(vec![rule]), ..RulerGroup::default() };
            let file = RulerGroup::file_with(std::slice::from_ref(&group));
            prop_assert_eq!(RulerGroup::all_in(&file).unwrap(), [group], "{}", file);
        }
    }
}
