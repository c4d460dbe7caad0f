//! The table of a port's routes. A route is declared once, and the router, the check of API keys,
//! the request counters and `docs/reference/routes.md` all follow from that declaration.

use axum::Router;
use axum::handler::Handler;
use axum::http::Method;
use axum::routing::{MethodFilter, on};
use tributary_access::Permission;

/// The HTTP methods that a route accepts. GET includes HEAD.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Methods {
    Get,
    Post,
    GetOrPost,
    PostOrPut,
    Delete,
}

impl Methods {
    pub(crate) fn has(self, method: &Method) -> bool {
        match *method {
            Method::GET | Method::HEAD => matches!(self, Methods::Get | Methods::GetOrPost),
            Method::POST => matches!(self, Methods::Post | Methods::GetOrPost | Methods::PostOrPut),
            Method::PUT => self == Methods::PostOrPut,
            Method::DELETE => self == Methods::Delete,
            _ => false,
        }
    }
}

/// The declaration of a route, without its handler.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    pub methods: Methods,
    /// The path, in which `{name}` stands for any one segment.
    pub path: &'static str,
    /// The permission that the request's API key must have. `None` means that the route needs no
    /// API key.
    pub permission: Option<Permission>,
    /// One sentence that describes the route in `docs/reference/routes.md`.
    pub summary: &'static str,
}

/// A router together with the declarations of its routes. `S` is the state that its handlers still
/// need.
pub struct Routes<S = ()> {
    router: Router<S>,
    table: Vec<Route>,
}

impl<S: Clone + Send + Sync + 'static> Default for Routes<S> {
    fn default() -> Self {
        Routes { router: Router::new(), table: Vec::new() }
    }
}

impl<S: Clone + Send + Sync + 'static> Routes<S> {
    pub fn route<T: 'static>(
        mut self,
        methods: Methods,
        path: &'static str,
        permission: impl Into<Option<Permission>>,
        handler: impl Handler<T, S>,
        summary: &'static str,
    ) -> Self {
        let filter = match methods {
            Methods::Get => MethodFilter::GET,
            Methods::Post => MethodFilter::POST,
            Methods::GetOrPost => MethodFilter::GET.or(MethodFilter::POST),
            Methods::PostOrPut => MethodFilter::POST.or(MethodFilter::PUT),
            Methods::Delete => MethodFilter::DELETE,
        };
        // The router panics if a method of a path is declared twice.
        self.table.push(Route { methods, path, permission: permission.into(), summary });
        Routes { router: self.router.route(path, on(filter, handler)), ..self }
    }

    pub fn merge(mut self, other: Self) -> Self {
        self.table.extend(other.table);
        Routes { router: self.router.merge(other.router), ..self }
    }

    /// Adds middleware, a fallback or the state to the router. A route that is added here has no
    /// declaration, so the [`Guard`](crate::Guard) requires an operator's API key for it.
    pub fn map<R>(self, change: impl FnOnce(Router<S>) -> Router<R>) -> Routes<R> {
        Routes { router: change(self.router), table: self.table }
    }

    pub fn table(&self) -> &[Route] {
        &self.table
    }

    /// The router without any check of API keys.
    pub fn into_unguarded(self) -> Router<S> {
        self.router
    }
}
