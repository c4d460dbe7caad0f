//! The Kubernetes integration, which runs if the node's configuration has the section `kubernetes`.

#[cfg(not(feature = "kubernetes"))]
#[path = "absent.rs"]
mod api;
mod attributes;
mod declarations;
mod joining;

pub(crate) use attributes::watch_pods;
pub(crate) use declarations::Declarer;
pub(crate) use joining::{FirstStart, PodJoins, first_start, keep_ca_published};
#[cfg(feature = "kubernetes")]
use tributary_kubernetes as api;

use self::api::{ApiError, Installation};

/// The installation to which the node belongs, if `kubernetes.name` is set.
pub(crate) fn installation(
    config: &tributary_config::Kubernetes,
) -> Result<Option<Installation>, ApiError> {
    if config.name.is_empty() {
        return Ok(None);
    }
    Installation::connect(&config.name).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_build_without_the_client_says_that_it_lacks_it() {
        let config = tributary_config::Kubernetes { name: "prod".into(), ..Default::default() };
        let error = installation(&config).err().map(|error| error.to_string()).unwrap_or_default();
        assert_eq!(error.contains("make build"), !cfg!(feature = "kubernetes"), "{error}");
    }
}
