//! The objects of one installation. With the name `NAME`, they are in the pod's namespace:
//!
//! | object | meaning |
//! |---|---|
//! | the service accounts `NAME-core` and `NAME-edge` | their pods may join in that role |
//! | the ConfigMap `NAME-ca` | the cores create it. It has the CA's certificate, and shows that the cluster was bootstrapped |
//! | the ConfigMap `NAME-declarations` | tenants, API keys, rule files and SLOs |

use futures::future::BoxFuture;
use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec, TokenReviewStatus};
use k8s_openapi::api::core::v1::{ConfigMap, Node, Secret};
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client, ResourceExt};

use crate::api::{ApiError, call, connect};

/// The audience that the token of a joining pod must have. Such a token is of no use at the
/// Kubernetes API itself.
const AUDIENCE: &str = "tributary";
const CA_KEY: &str = "ca.pem";

#[derive(Clone)]
pub struct Installation {
    client: Client,
    name: String,
}

/// A pod whose token Kubernetes has confirmed.
#[derive(Debug, PartialEq, Eq)]
pub struct ReviewedPod {
    pub name: String,
    pub is_core: bool,
    node: Option<String>,
}

impl Installation {
    pub fn connect(name: &str) -> Result<Self, ApiError> {
        Ok(Installation { client: connect()?, name: name.into() })
    }

    /// Whether the name is, or may become, that of one of the installation's pods.
    pub fn has_pod_name(&self, name: &str) -> bool {
        ["core", "edge"].iter().any(|role| name.starts_with(&format!("{}-{role}-", self.name)))
    }

    pub fn ca_name(&self) -> String {
        format!("{}-ca", self.name)
    }

    /// The certificate of the CA, or `None` if no core has published one.
    pub async fn published_ca(&self) -> Result<Option<String>, ApiError> {
        self.read(&self.ca_name(), CA_KEY).await
    }

    /// Publishes the CA's certificate in the ConfigMap unless that exists, and returns the
    /// published certificate. `instance` is a label of the ConfigMap.
    pub fn publish_ca<'a>(
        &'a self,
        ca: &'a str,
        instance: &'a str,
    ) -> BoxFuture<'a, Result<String, ApiError>> {
        Box::pin(async move {
            if let Some(published) = self.published_ca().await? {
                return Ok(published);
            }
            let labels = [("name", "tributary"), ("instance", instance)]
                .map(|(name, value)| (format!("app.kubernetes.io/{name}"), value.to_owned()));
            // Argo CD would otherwise delete an object that has these labels and is not in the
            // chart.
            let annotations =
                [("sync-options", "Prune=false"), ("compare-options", "IgnoreExtraneous")]
                    .map(|(name, value)| (format!("argocd.argoproj.io/{name}"), value.to_owned()));
            let name = Some(self.ca_name());
            let labels = Some(labels.into());
            let annotations = Some(annotations.into());
            let created = ConfigMap {
                metadata: ObjectMeta { name, labels, annotations, ..ObjectMeta::default() },
                data: Some([(CA_KEY.into(), ca.into())].into()),
                ..ConfigMap::default()
            };
            let api = Api::default_namespaced(self.client.clone());
            call(api.create(&PostParams::default(), &created)).await.map(|_| ca.into())
        })
    }

    pub fn replace_ca<'a>(&'a self, ca: &'a str) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async move {
            let api = Api::<ConfigMap>::default_namespaced(self.client.clone());
            let mut published = call(api.get(&self.ca_name())).await?;
            published.data = Some([(CA_KEY.into(), ca.into())].into());
            call(api.replace(&self.ca_name(), &PostParams::default(), &published)).await.map(drop)
        })
    }

    /// The YAML that declares tenants, API keys and rules in the ConfigMap `NAME-declarations`, or
    /// `None` without that ConfigMap.
    pub async fn declarations(&self) -> Result<Option<String>, ApiError> {
        self.read(&format!("{}-declarations", self.name), "declarations.yaml").await
    }

    /// A value of a Secret, or `None` if either is missing.
    pub fn secret<'a>(
        &'a self,
        name: &'a str,
        key: &'a str,
    ) -> BoxFuture<'a, Result<Option<Vec<u8>>, ApiError>> {
        Box::pin(async move {
            let api = Api::<Secret>::default_namespaced(self.client.clone());
            let found = call(api.get_opt(name)).await?;
            Ok(found.and_then(|secret| secret.data?.remove(key)).map(|value| value.0))
        })
    }

    /// The pod to which a token belongs. `None` unless the token is valid and of one of the two
    /// service accounts.
    pub fn review<'a>(
        &'a self,
        token: &'a str,
    ) -> BoxFuture<'a, Result<Option<ReviewedPod>, ApiError>> {
        Box::pin(async move {
            let spec = TokenReviewSpec {
                token: token.to_owned().into(),
                audiences: Some(vec![AUDIENCE.into()]),
            };
            let api = Api::all(self.client.clone());
            let review = TokenReview { spec, ..TokenReview::default() };
            let status = call(api.create(&PostParams::default(), &review)).await?.status;
            let account = format!("{}:{}", self.client.default_namespace(), self.name);
            Ok(status.and_then(|status| reviewed_pod(status, &account)))
        })
    }

    /// The zone of a pod's node. It is empty if the node has none.
    pub fn zone_of<'a>(&'a self, pod: &'a ReviewedPod) -> BoxFuture<'a, Result<String, ApiError>> {
        Box::pin(async move {
            let Some(node) = &pod.node else { return Ok(String::new()) };
            let node = call(Api::<Node>::all(self.client.clone()).get_metadata(node)).await?;
            Ok(node.labels().get("topology.kubernetes.io/zone").cloned().unwrap_or_default())
        })
    }

    fn read<'a>(
        &'a self,
        name: &'a str,
        key: &'a str,
    ) -> BoxFuture<'a, Result<Option<String>, ApiError>> {
        Box::pin(async move {
            let api = Api::<ConfigMap>::default_namespaced(self.client.clone());
            let found = call(api.get_opt(name)).await?;
            Ok(found
                .map(|found| found.data.and_then(|mut data| data.remove(key)).unwrap_or_default()))
        })
    }
}

/// The pod that a token review confirms, if the token is of one of the installation's two service
/// accounts. `account` is `NAMESPACE:NAME`, without the suffix `-core` or `-edge`.
fn reviewed_pod(status: TokenReviewStatus, account: &str) -> Option<ReviewedPod> {
    let is_valid =
        status.authenticated? && status.audiences?.iter().any(|audience| audience == AUDIENCE);
    if !is_valid {
        return None;
    }
    let user = status.user?;
    let is_core = match user.username?.strip_prefix(&format!("system:serviceaccount:{account}"))? {
        "-core" => true,
        "-edge" => false,
        _ => return None,
    };
    let mut extra = user.extra?;
    let mut take = |key| extra.remove(&format!("authentication.kubernetes.io/{key}"))?.pop();
    Some(ReviewedPod { name: take("pod-name")?, is_core, node: take("node-name") })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_pods_of_the_two_service_accounts_are_accepted() {
        let review = |account: &str, audience: &str, authenticated: bool| {
            let status = json!({ "authenticated": authenticated, "audiences": [audience], "user": {
                "username": format!("system:serviceaccount:{account}"),
                "extra": { "authentication.kubernetes.io/pod-name": ["pod-0"] },
            }});
            reviewed_pod(serde_json::from_value(status).unwrap(), "own:prod").map(|pod| pod.is_core)
        };
        assert_eq!(review("own:prod-core", AUDIENCE, true), Some(true));
        assert_eq!(review("own:prod-edge", AUDIENCE, true), Some(false));
        for account in ["other:prod-core", "own:prod-2-core", "own:prod-core-2", "own:default"] {
            assert_eq!(review(account, AUDIENCE, true), None, "{account}");
        }
        assert_eq!(review("own:prod-core", "https://kubernetes.default.svc", true), None);
        assert_eq!(review("own:prod-core", AUDIENCE, false), None);
    }
}
