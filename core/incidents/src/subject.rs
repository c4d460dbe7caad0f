//! What can change: the requests of a service or the calls between two nodes, in some environments
//! and regions.

use tributary_model::{Labels, PeerKind};
pub(crate) use tributary_reader::ENVIRONMENTS;
use tributary_reader::Node;

pub(crate) const REGION: &str = "region";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// The requests of a service.
    Service(String),
    Calls {
        caller: Node,
        callee: Node,
    },
}

/// An environment and a region. `None` stands for all together, and an empty name for the spans
/// without that label.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slice {
    pub environment: Option<String>,
    pub region: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    pub slice: Slice,
    pub target: Target,
}

impl Target {
    /// The service whose spans record these requests or calls. For calls it is the caller, or the
    /// consumer if they come from a queue.
    pub(crate) fn service(&self) -> &str {
        match self {
            Target::Service(service) => service,
            Target::Calls { caller, .. } if caller.kind == PeerKind::Service => &caller.name,
            Target::Calls { callee, .. } => &callee.name,
        }
    }

    pub(crate) fn is_service(&self) -> bool {
        matches!(self, Target::Service(_))
    }
}

impl Slice {
    /// The single environment and region of the series with these labels.
    pub(crate) fn from_labels(labels: &Labels) -> Self {
        let environment = ENVIRONMENTS.iter().find_map(|label| labels.get(label));
        Slice {
            environment: Some(environment.unwrap_or_default().into()),
            region: Some(labels.get(REGION).unwrap_or_default().into()),
        }
    }

    pub(crate) fn with_all_regions(&self) -> Self {
        Slice { environment: self.environment.clone(), region: None }
    }

    pub(crate) fn contains(&self, other: &Slice) -> bool {
        (self.environment.is_none() || self.environment == other.environment)
            && (self.region.is_none() || self.region == other.region)
    }

    pub(crate) fn shares_environment(&self, other: &Slice) -> bool {
        let both = self.environment.as_ref().zip(other.environment.as_ref());
        both.is_none_or(|(own, other)| own == other)
    }
}
