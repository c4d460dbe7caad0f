//! Counts the requests to each route of the API's port.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{MatchedPath, Request, State};
use axum::middleware::map_request_with_state;
use tributary_http::Routes;
use tributary_runtime::{Counter, Metric, metric_specs};

metric_specs! {
    /// Requests to the API, by the path of their [route](routes.md), or `other` if there is no such
    /// route.
    Counter "tributary_api_requests_total" ["handler"] => REQUESTS;
}

/// The value of the label `handler` for paths that do not exist.
const OTHER: &str = "other";

/// A counter for each route, by its path.
pub struct RequestCounts(BTreeMap<&'static str, Counter>);

impl RequestCounts {
    /// Returns the same routes, whose requests are now counted.
    pub fn instrument(routes: Routes) -> (Routes, Arc<Self>) {
        let paths = routes.table().iter().map(|route| route.path).chain([OTHER]);
        let counts =
            Arc::new(RequestCounts(paths.map(|path| (path, Counter::default())).collect()));
        (routes.map(|router| router.layer(map_request_with_state(counts.clone(), count))), counts)
    }

    pub fn collect(&self) -> Vec<Metric> {
        self.0.iter().map(|(path, counter)| REQUESTS.read(&[path], counter)).collect()
    }
}

async fn count(State(counts): State<Arc<RequestCounts>>, request: Request) -> Request {
    let path = request.extensions().get::<MatchedPath>();
    path.and_then(|path| counts.0.get(path.as_str())).unwrap_or(&counts.0[OTHER]).add(1);
    request
}
