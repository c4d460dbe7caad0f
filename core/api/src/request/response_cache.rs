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
/// The maximum size of one cached response after compression, in bytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// The capacity of the cache in bytes, for all responses with their URLs. One tenant may use a
/// quarter of it.
const MAX_BYTES: usize = 64 << 20;
/// The overhead in bytes that each entry is charged, which limits the number of entries.
const ENTRY_OVERHEAD_BYTES: usize = 8 << 10;

#[derive(Clone)]
pub(crate) struct ResponseCache {
    access: Arc<Access>,
    slots: Arc<Mutex<HashMap<CacheKey, Arc<OnceCell<CachedResponse>>>>>,
}

/// The key of a cached response: everything that the response depends on.
#[derive(PartialEq, Eq, Hash)]
struct CacheKey {
    tenant: Tenant,
    /// The version of the tenant registry. It is part of the key because a tenant can be deleted,
    /// and another one can get its name.
    registry_version: u64,
    listed: Vec<Tenant>,
    is_operator: bool,
    uri: String,
    encodings: Vec<u8>,
    max_age: Duration,
}

struct CachedResponse {
    finished: Instant,
    /// The head and the body of the response, or `None` if it is too large to cache.
    response: Option<(response::Parts, Bytes)>,
}

pub(crate) async fn share(
    State(cache): State<ResponseCache>,
    request: Request,
    next: Next,
) -> Response {
    let Some(slot) = cache.slot_for(&request) else { return next.run(request).await };
    let mut unhandled = Some((request, next));
    let mut own = None;
    let compute = async || {
        let (request, next) = unhandled.take().expect("it is computed at most once");
        let (response, copy) = copy_if_small(next.run(request).await).await;
        own = Some(response);
        CachedResponse { finished: Instant::now(), response: copy }
    };
    match (&slot.get_or_init(compute).await.response, unhandled) {
        (_, None) => own.expect("it was computed for this request"),
        (Some((head, body)), _) => Response::from_parts(head.clone(), body.clone().into()),
        (None, Some((request, next))) => next.run(request).await,
    }
}

impl ResponseCache {
    pub(crate) fn new(access: Arc<Access>) -> Self {
        ResponseCache { access, slots: Arc::default() }
    }

    /// Returns the cache slot of a request, and creates it if there is no current one. Returns
    /// `None` if the request does not ask for caching, or if the cache is full.
    fn slot_for(&self, request: &Request) -> Option<Arc<OnceCell<CachedResponse>>> {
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
        let key = CacheKey {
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
        let is_current = |key: &CacheKey, slot: &Arc<OnceCell<CachedResponse>>| match slot.get() {
            Some(CachedResponse { response: Some((head, _)), .. }) if !head.status.is_success() => {
                false
            }
            Some(cached) => cached.finished.elapsed() < key.max_age,
            None => Arc::strong_count(slot) > 1,
        };
        let mut slots = self.slots.lock();
        if let Some(slot) = slots.get(&key).filter(|slot| is_current(&key, slot)) {
            return Some(slot.clone());
        }
        slots.retain(|key, slot| is_current(key, slot));
        let bytes = |(key, slot): (&CacheKey, &Arc<OnceCell<CachedResponse>>)| {
            // A response that is being computed may still become as large as any.
            let body_bytes = slot.get().map_or(MAX_RESPONSE_BYTES, |cached| {
                cached.response.as_ref().map_or(0, |(_, body)| body.len())
            });
            ENTRY_OVERHEAD_BYTES + key.uri.len() + key.encodings.len() + body_bytes
        };
        let tenant_slots = slots.iter().filter(|(other, _)| other.tenant == key.tenant);
        let has_capacity = tenant_slots.map(bytes).sum::<usize>() < MAX_BYTES / 4
            && slots.iter().map(bytes).sum::<usize>() < MAX_BYTES;
        if !has_capacity {
            return None;
        }
        Some(slots.entry(key).insert_entry(Arc::default()).get().clone())
    }
}

/// Returns a response together with a copy for the cache. A large response has no copy, and goes on
/// being streamed.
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
        let router = router.layer(from_fn_with_state(ResponseCache::new(access.clone()), share));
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
