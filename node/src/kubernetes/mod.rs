//! The Kubernetes integration, which runs if the node's configuration has the section `kubernetes`.

mod attributes;
mod declarations;
mod joining;

pub(crate) use attributes::watch_pods;
pub(crate) use declarations::Declarer;
pub(crate) use joining::{FirstStart, PodJoins, first_start, keep_ca_published};
use tributary_kubernetes::{ApiError, Installation};

/// The installation to which the node belongs, if `kubernetes.name` is set.
pub(crate) fn installation(
    config: &tributary_config::Kubernetes,
) -> Result<Option<Installation>, ApiError> {
    (!config.name.is_empty()).then(|| Installation::connect(&config.name)).transpose()
}
