//! The ways that data takes through a Collector.

use tributary_config::YamlNode;

use super::component_kind;

/// A component that a pipeline names, with its settings.
pub(super) type Component<'a> = (&'a str, &'a YamlNode);

pub(super) struct Pipelines<'a> {
    config: &'a YamlNode,
    pipelines: Vec<Pipeline<'a>>,
}

#[derive(Clone, Copy)]
pub(super) struct Pipeline<'a> {
    /// The signal that the pipeline carries: `traces`, `metrics`, `logs` or `profiles`.
    pub(super) signal: &'a str,
    pub(super) node: &'a YamlNode,
}

impl<'a> Pipeline<'a> {
    /// The names of the pipeline's components in one role: `receivers`, `processors` or
    /// `exporters`.
    pub(super) fn names(self, role: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.node.get(role).into_iter().flat_map(YamlNode::entries).filter_map(YamlNode::text)
    }

    pub(super) fn has(self, role: &str, name: &str) -> bool {
        self.names(role).any(|other| other == name)
    }
}

impl<'a> Pipelines<'a> {
    pub(super) fn new(config: &'a YamlNode) -> Self {
        let section = config.get("service").and_then(|service| service.get("pipelines"));
        let pipelines = section
            .into_iter()
            .flat_map(YamlNode::fields)
            .map(|(name, node)| Pipeline { signal: component_kind(name), node })
            .collect();
        Pipelines { config, pipelines }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = Pipeline<'a>> {
        self.pipelines.iter().copied()
    }

    /// The components of a pipeline in one role. Connectors are left out.
    pub(super) fn components(&self, pipeline: Pipeline<'a>, role: &str) -> Vec<Component<'a>> {
        pipeline
            .names(role)
            .filter_map(|name| Some((name, self.config.get(role)?.get(name)?)))
            .collect()
    }

    /// The processors that data has passed at the end of a pipeline, also before a `forward`
    /// connector.
    pub(super) fn processors_up_to(&self, last: Pipeline<'a>) -> Vec<Component<'a>> {
        let earlier = |pipeline: &Pipeline<'a>| {
            let forward =
                pipeline.names("receivers").find(|name| component_kind(name) == "forward")?;
            self.all().find(|other| other.has("exporters", forward))
        };
        // A configuration with a cycle is invalid, but must not hang.
        let way: Vec<_> =
            std::iter::successors(Some(last), earlier).take(self.pipelines.len()).collect();
        way.into_iter().rev().flat_map(|pipeline| self.components(pipeline, "processors")).collect()
    }
}
