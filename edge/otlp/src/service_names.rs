//! What happens to the span names of a service that has too many.

use std::sync::{Arc, OnceLock};

use tributary_span_names::{ServiceTemplates, TemplateMatcher, has_id, with_route};

/// The attribute in which a server states the template of a request's path.
pub(crate) const ROUTE: &str = "http.route";

#[derive(Debug, Default)]
pub struct ServiceNames {
    templates: Arc<ServiceTemplates>,
    /// Whether learned templates apply, and not only pinned ones. If so, a span's `http.route` also
    /// replaces the path in a name that no template matches.
    uses_learned: bool,
    /// The matcher for the templates. It is built at the first span, since most changes of the
    /// tenant registry do not concern it.
    matcher: OnceLock<TemplateMatcher>,
    /// Whether the cores want a sample of the service's span names, from which they learn
    /// templates.
    pub is_sampled: bool,
}

/// The name that a span of a sampled service had before templates were applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OriginalName {
    pub service: String,
    pub name: String,
    pub has_template: bool,
}

impl ServiceNames {
    /// Prepares the templates of a service. Unless `uses_learned` is true, only pinned ones apply.
    pub fn new(templates: Arc<ServiceTemplates>, uses_learned: bool) -> Self {
        let uses_learned = uses_learned && templates.has_learned();
        ServiceNames { templates, uses_learned, ..ServiceNames::default() }
    }

    /// Gives a span the name under which it is counted. Returns whether that is a template, a route
    /// with parameters, or a name that is kept.
    pub(crate) fn rename(&self, name: &mut String, route: Option<&str>) -> bool {
        let matcher =
            self.matcher.get_or_init(|| TemplateMatcher::new(&self.templates, self.uses_learned));
        if matcher.keeps(name) {
            return true;
        }
        if let Some(route) = route
            && (self.uses_learned || matcher.find(name).is_some())
            && let Some(by_route) = with_route(name, route)
        {
            *name = by_route;
            let has_parameter = route.contains(['{', '<', '[', '*']) || route.contains("/:");
            // Some clients put the path itself into the attribute.
            if has_parameter || !has_id(route) {
                return has_parameter;
            }
        }
        let Some(template) = matcher.find(name) else { return false };
        template.clone_into(name);
        true
    }
}

impl PartialEq for ServiceNames {
    fn eq(&self, other: &Self) -> bool {
        self.templates == other.templates
            && self.uses_learned == other.uses_learned
            && self.is_sampled == other.is_sampled
    }
}

impl Eq for ServiceNames {}
