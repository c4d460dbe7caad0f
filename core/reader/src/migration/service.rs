//! How old series and spans say which service they belong to.

use std::collections::BTreeSet;
use std::fmt;

use tributary_model::{JOB, Labels};
use tributary_query::source::SourceError;
use tributary_selection::{MatchOp, Matcher};

use super::subject::Subject;
use crate::selector::listing_matcher;

/// A service, which has a cutover of its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Service {
    pub(crate) name: String,
    /// It is empty unless the `job` of the old series is `namespace/name`.
    pub(crate) namespace: String,
}

/// The label by which some old series name their service, with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Spelling {
    pub(crate) label: &'static str,
    pub(crate) value: String,
}

impl Service {
    pub(crate) fn new(name: &str, namespace: &str) -> Self {
        Service { name: name.into(), namespace: namespace.into() }
    }

    /// The service of an old series. `None` if it has no label for that.
    pub(crate) fn from_labels(labels: &Labels, subject: Subject) -> Option<Self> {
        let spelling = Spelling::from_labels(labels, subject)?;
        let job = labels.get(JOB).filter(|_| subject == Subject::SpanMetrics);
        let namespace = match job.and_then(|job| job.split_once('/')) {
            Some((namespace, name)) if name == spelling.name() => namespace,
            _ => "",
        };
        Some(Service::new(spelling.name(), namespace))
    }

    /// The services of old series that these spans replace. `self` has the name and the namespace of
    /// the spans, and `known` are the services of the old series.
    ///
    /// Spans of `shop/cart` replace the series of `shop/cart`, or else those of `cart`. Spans of `cart`
    /// replace the series of `cart`, or else those of any namespace, since an edge may not have
    /// recorded theirs.
    pub(crate) fn replaced<'a>(&self, known: &'a BTreeSet<Service>) -> Vec<&'a Service> {
        let without_namespace = Service::new(&self.name, "");
        if let Some(service) = known.get(self).or_else(|| known.get(&without_namespace)) {
            return vec![service];
        }
        let namesakes =
            known.range(without_namespace..).take_while(|other| other.name == self.name);
        if self.namespace.is_empty() { namesakes.collect() } else { Vec::new() }
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.namespace.is_empty() { "" } else { "/" };
        write!(f, "{}{separator}{}", self.namespace, self.name)
    }
}

impl Spelling {
    pub(crate) fn from_labels(labels: &Labels, subject: Subject) -> Option<Self> {
        let mut names = subject.service_labels().iter();
        names.find_map(|label| Some(Spelling { label, value: labels.get(label)?.into() }))
    }

    /// The name that the service has in its spans.
    pub(crate) fn name(&self) -> &str {
        match self.value.split_once('/') {
            Some((_, name)) if self.label == JOB => name,
            _ => &self.value,
        }
    }

    /// Selectors that together match the old series with these spellings, which have to be in the
    /// order of their labels. Each comes with the label that names the services.
    pub(crate) fn selectors(
        spellings: &[&Spelling],
        subject: Subject,
    ) -> Result<Vec<(&'static str, Vec<Matcher>)>, SourceError> {
        let mut selectors = Vec::new();
        for alike in spellings.chunk_by(|a, b| a.label == b.label) {
            let label = alike[0].label;
            let mut matchers = lacks_labels_before(label, subject);
            let values = alike.iter().map(|spelling| &*spelling.value);
            matchers.push(listing_matcher(label, MatchOp::Regex, values)?);
            selectors.push((label, matchers));
        }
        Ok(selectors)
    }
}

/// The matchers for the old series that have no label for their service which is preferred to this.
pub(crate) fn lacks_labels_before(label: &str, subject: Subject) -> Vec<Matcher> {
    let preferred = subject.service_labels().iter().take_while(|other| **other != label);
    preferred.map(|other| Matcher::equal(*other, "")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_job_that_ends_in_the_name_has_a_namespace() {
        for (labels, expected) in [
            (&[("job", "shop/cart")][..], "shop/cart"),
            (&[("job", "shop/cart"), ("service_name", "cart")], "shop/cart"),
            (&[("job", "monitoring/collector"), ("service", "cart")], "cart"),
        ] {
            let labels = Labels::from_pairs(labels.iter().copied());
            let service = Service::from_labels(&labels, Subject::SpanMetrics).unwrap();
            assert_eq!((&*service.name, &*service.to_string()), ("cart", expected));
        }
    }

    #[test]
    fn spans_replace_the_old_series_of_their_own_namespace() {
        for (known, namespace, expected) in [
            (&["shop", "depot"][..], "shop", &["shop"][..]),
            (&["shop", "depot"], "lab", &[]),
            (&["shop", "depot"], "", &["depot", "shop"]),
            (&["shop", ""], "", &[""]),
            (&["shop", ""], "lab", &[""]),
        ] {
            let mut known: BTreeSet<_> = known.iter().map(|at| Service::new("cart", at)).collect();
            known.insert(Service::new("mail", ""));
            let replaced = Service::new("cart", namespace).replaced(&known);
            let found: Vec<_> = replaced.iter().map(|service| &*service.namespace).collect();
            assert_eq!(found, expected, "{namespace} among {known:?}");
        }
    }
}
