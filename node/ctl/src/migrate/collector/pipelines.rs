//! The ways that data takes through a Collector.

use tributary_config::YamlNode;

use super::kind_of;

/// A component that a pipeline names, with its settings.
pub(super) type Component<'a> = (&'a str, &'a YamlNode);

pub(super) struct Pipelines<'a> {
    config: &'a YamlNode,
    all: Vec<Pipeline<'a>>,
}

#[derive(Clone, Copy)]
pub(super) struct Pipeline<'a> {
    /// `traces`, `metrics`, `logs` or `profiles`.
    pub(super) signal: &'a str,
    pub(super) node: &'a YamlNode,
}

impl<'a> Pipeline<'a> {
    /// `role` is `receivers`, `processors` or `exporters`.
    pub(super) fn names(self, role: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.node.get(role).into_iter().flat_map(YamlNode::entries).filter_map(YamlNode::text)
    }

    pub(super) fn has(self, role: &str, name: &str) -> bool {
        self.names(role).any(|other| other == name)
    }
}

impl<'a> Pipelines<'a> {
    pub(super) fn new(config: &'a YamlNode) -> Self {
        let all = config.get("service").and_then(|service| service.get("pipelines"));
        let all = all.into_iter().flat_map(YamlNode::fields);
        let all = all.map(|(name, node)| Pipeline { signal: kind_of(name), node }).collect();
        Pipelines { config, all }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = Pipeline<'a>> {
        self.all.iter().copied()
    }

    /// The components of a pipeline in one role. Connectors are left out.
    pub(super) fn components(&self, pipeline: Pipeline<'a>, role: &str) -> Vec<Component<'a>> {
        let settings = |name| Some((name, self.config.get(role)?.get(name)?));
        pipeline.names(role).filter_map(settings).collect()
    }

    /// The processors that data has passed at the end of a pipeline, also before a `forward` connector.
    pub(super) fn processors_up_to(&self, last: Pipeline<'a>) -> Vec<Component<'a>> {
        let earlier = |pipeline: &Pipeline<'a>| {
            let forward = pipeline.names("receivers").find(|name| kind_of(name) == "forward")?;
            self.all().find(|other| other.has("exporters", forward))
        };
        // A configuration with a cycle is invalid, but must not hang.
        let way = Vec::from_iter(std::iter::successors(Some(last), earlier).take(self.all.len()));
        way.into_iter().rev().flat_map(|pipeline| self.components(pipeline, "processors")).collect()
    }
}
