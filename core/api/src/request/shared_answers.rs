//! Response cache with request coalescing: lets the viewers of a tenant share responses, so that
//! many open browser tabs cost little more than one.
//!
//! A GET request with the header `Cache-Control: max-age=N` gets the response that an equal one got
//! within N seconds, or waits for the one that is being computed. Other requests are never served
//! from here.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::{Method, header, response};
use axum::middleware::Next;
use axum::response::Response;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;
use tributary_access::{Access, Caller};
use tributary_model::Tenant;

const MAX_AGE: Duration = Duration::from_secs(60);
/// The size of one response after compression, and of all of them with their URLs, in bytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;
const MAX_BYTES: usize = 64 << 20;
/// The overhead in bytes that each response is charged, which limits their number. A tenant gets a
/// quarter of all bytes.
const PLACE_BYTES: usize = 8 << 10;

#[derive(Clone)]
pub(crate) struct SharedAnswers {
    access: Arc<Access>,
    slots: Arc<Mutex<HashMap<Question, Arc<OnceCell<Answer>>>>>,
}

/// All that a response depends on.
#[derive(PartialEq, Eq, Hash)]
struct Question {
    tenant: Tenant,
    /// A tenant can be deleted, and another one can get its name.
    registry_version: u64,
    listed: Vec<Tenant>,
    is_operator: bool,
    uri: String,
    encodings: Vec<u8>,
    max_age: Duration,
}

struct Answer {
    finished: Instant,
    /// `None` if it is too large.
    response: Option<(response::Parts, Bytes)>,
}

pub(crate) async fn share(
    State(answers): State<SharedAnswers>,
    request: Request,
    next: Next,
) -> Response {
    let Some(place) = answers.slot_of(&request) else { return next.run(request).await };
    let mut unanswered = Some((request, next));
    let mut own = None;
    let compute = async || {
        let (request, next) = unanswered.take().expect("it is computed at most once");
        let (response, copy) = copy_if_small(next.run(request).await).await;
        own = Some(response);
        Answer { finished: Instant::now(), response: copy }
    };
    match (&place.get_or_init(compute).await.response, unanswered) {
        (_, None) => own.expect("it was computed for this request"),
        (Some((head, body)), _) => Response::from_parts(head.clone(), body.clone().into()),
        (None, Some((request, next))) => next.run(request).await,
    }
}

impl SharedAnswers {
    pub(crate) fn new(access: Arc<Access>) -> Self {
        SharedAnswers { access, slots: Arc::default() }
    }

    /// `None` if the request does not share, or if the cache is full.
    fn slot_of(&self, request: &Request) -> Option<Arc<OnceCell<Answer>>> {
        let headers = request.headers();
        let uri = request.uri();
        let seconds = headers
            .get(header::CACHE_CONTROL)?
            .to_str()
            .ok()?
            .strip_prefix("max-age=")?
            .parse()
            .ok()?;
        let max_age = Duration::from_secs(seconds).min(MAX_AGE);
        if request.method() != Method::GET || seconds == 0 {
            return None;
        }
        let Caller { tenant, is_operator, listed, .. } =
            request.extensions().get::<Caller>().cloned()?;
        let question = Question {
            tenant,
            registry_version: self.access.tenant_registry().version,
            listed,
            is_operator,
            uri: uri.to_string(),
            encodings: headers
                .get(header::ACCEPT_ENCODING)
                .map_or(Vec::new(), |value| value.as_bytes().into()),
            max_age,
        };
        // An error is shared only with the requests that have waited for it.
        let is_current = |question: &Question, place: &Arc<OnceCell<Answer>>| match place.get() {
            Some(Answer { response: Some((head, _)), .. }) if !head.status.is_success() => false,
            Some(answer) => answer.finished.elapsed() < question.max_age,
            None => Arc::strong_count(place) > 1,
        };
        let mut all = self.slots.lock();
        if let Some(place) = all.get(&question).filter(|place| is_current(&question, place)) {
            return Some(place.clone());
        }
        all.retain(|question, place| is_current(question, place));
        let bytes = |(question, place): (&Question, &Arc<OnceCell<Answer>>)| {
            // A response that is being computed may still become as large as any.
            let body_bytes = place.get().map_or(MAX_RESPONSE_BYTES, |answer| {
                answer.response.as_ref().map_or(0, |(_, body)| body.len())
            });
            PLACE_BYTES + question.uri.len() + question.encodings.len() + body_bytes
        };
        let of_tenant = all.iter().filter(|(other, _)| other.tenant == question.tenant);
        let has_capacity = of_tenant.map(bytes).sum::<usize>() < MAX_BYTES / 4
            && all.iter().map(bytes).sum::<usize>() < MAX_BYTES;
        has_capacity.then(|| all.entry(question).insert_entry(Arc::default()).get().clone())
    }
}

/// Returns the response, and its copy. A large one is streamed on.
async fn copy_if_small(response: Response) -> (Response, Option<(response::Parts, Bytes)>) {
    let (head, body) = response.into_parts();
    let mut rest = body.into_data_stream();
    let mut start = Vec::new();
    while let Some(chunk) = rest.next().await {
        match chunk {
            Ok(chunk) if start.len() + chunk.len() <= MAX_RESPONSE_BYTES => {
                start.extend_from_slice(&chunk);
            }
            other => {
                let whole = stream::iter([Ok(start.into()), other]).chain(rest);
                return (Response::from_parts(head, Body::from_stream(whole)), None);
            }
        }
    }
    let body = Bytes::from(start.into_boxed_slice());
    (Response::from_parts(head.clone(), body.clone().into()), Some((head, body)))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use axum::Router;
    use axum::http::Uri;
    use axum::middleware::from_fn_with_state;
    use axum::routing::get;
    use futures::future::join_all;
    use tower::ServiceExt;
    use tributary_access::TenantRegistry;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn equal_requests_of_one_tenant_share_a_recent_answer() {
        let computed = Arc::new(AtomicUsize::new(0));
        let handler = async move |uri: Uri| {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let length = if uri.query() == Some("large") { MAX_RESPONSE_BYTES + 1 } else { 1 };
            vec![computed.fetch_add(1, Ordering::Relaxed) as u8; length]
        };
        let router = Router::new().route("/api/v1/query", get(handler));
        let access = Arc::<Access>::default();
        let router = router.layer(from_fn_with_state(SharedAnswers::new(access.clone()), share));
        // The number of the computation, and the length of the response.
        let ask = async |tenant: &str, query: &str, max_age: u32| {
            let request = Request::get(format!("/api/v1/query?{query}"))
                .header(header::CACHE_CONTROL, format!("max-age={max_age}"))
                .extension(Caller::new(Tenant::new(tenant).unwrap(), false));
            let response =
                router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
            let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
            (body[0], body.len())
        };
        assert_eq!(join_all((0..50).map(|_| ask("shop", "a", 5))).await, [(0, 1); 50]);
        assert_eq!(ask("other", "a", 5).await.0, 1);
        assert_eq!(ask("shop", "b", 5).await.0, 2);
        assert_eq!(ask("shop", "a", 0).await.0, 3);
        assert_eq!(ask("shop", "a", 5).await.0, 0);
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(ask("shop", "a", 5).await.0, 4);
        for number in [5, 6] {
            assert_eq!(ask("shop", "large", 5).await, (number, MAX_RESPONSE_BYTES + 1));
        }
        assert_eq!(ask("shop", "a", 5).await.0, 4);
        access.offer(&Arc::new(TenantRegistry { version: 2, ..TenantRegistry::first() }));
        assert_eq!(ask("shop", "a", 5).await.0, 7);
    }
}
