//! The shape of the generated requests.

use thiserror::Error;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape {
    /// The number of spans in a request.
    pub spans: usize,
    /// The number of consecutive spans of one resource. A request has about `spans /
    /// spans_per_resource` resources.
    pub spans_per_resource: usize,
    pub services: usize,
    /// The number of span names of each service. A name determines kind, method and route.
    pub names: usize,
    /// The number of outcomes of each name. With 2, one span in ten fails. With 1, all spans of a
    /// name end alike.
    pub outcomes: usize,
    /// The number of instances of each service. They have separate resources, but share their
    /// groups.
    pub instances: usize,
    /// True if each span has its attributes in a random order.
    pub shuffled: bool,
    /// True if the attributes that are not dimensions have a different value in each span.
    pub distinct_values: bool,
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum BadShape {
    #[error("{what} is {found}: it has to be {accepted}")]
    OutOfRange { what: &'static str, found: usize, accepted: &'static str },
}

/// One in this number of spans fails, if span names have two outcomes.
pub(super) const FAILS_ONE_IN: usize = 10;

impl Shape {
    /// Returns a shape with `spans` spans in each request and `groups` groups. The numbers of
    /// services and of names in each are as close as the divisors of `groups` allow.
    pub fn new(spans: usize, groups: usize) -> Self {
        let outcomes = if groups.is_multiple_of(2) && groups > 0 { 2 } else { 1 };
        let pairs = groups / outcomes;
        let services =
            (1..=pairs.isqrt()).rev().find(|n| pairs.is_multiple_of(*n)).unwrap_or_default();
        Shape {
            spans,
            spans_per_resource: 64,
            services,
            names: pairs.checked_div(services).unwrap_or_default(),
            outcomes,
            instances: 1,
            shuffled: false,
            distinct_values: false,
        }
    }

    /// Returns a shape with many resources: 200 services, each with 100 span names and 4 instances.
    pub fn wide(spans: usize) -> Self {
        Shape { services: 200, names: 100, outcomes: 1, instances: 4, ..Shape::new(spans, 2) }
    }

    pub fn groups(&self) -> usize {
        self.services * self.names * self.outcomes
    }

    /// The number of requests after which every group has occurred: each service has then been
    /// drawn so often that its whole deck of operations was dealt.
    pub fn requests_for_all_groups(&self) -> usize {
        let cards = self.names * if self.outcomes == 2 { FAILS_ONE_IN } else { 1 };
        let resources = self.spans.div_ceil(self.spans_per_resource);
        let spans_each = self.spans / resources;
        let rounds = cards.div_ceil(spans_each * self.instances);
        (rounds * self.services * self.instances).div_ceil(resources)
    }

    pub fn check(&self) -> Result<(), BadShape> {
        let range = |what, found, most: usize, accepted| {
            if (1..=most).contains(&found) {
                Ok(())
            } else {
                Err(BadShape::OutOfRange { what, found, accepted })
            }
        };
        range("spans a request", self.spans, 100_000, "from 1 to 100000")?;
        range("spans a resource", self.spans_per_resource, usize::MAX, "at least 1")?;
        range("services", self.services, 100_000, "from 1 to 100000")?;
        range("names", self.names, 100_000, "from 1 to 100000")?;
        range("outcomes", self.outcomes, 2, "1 or 2")?;
        range("instances", self.instances, 1000, "from 1 to 1000")?;
        range("groups", self.groups(), 10_000_000, "at most 10000000")
    }
}

impl Default for Shape {
    fn default() -> Self {
        Shape::new(512, 1000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_spread_over_services_and_names() {
        let shape = Shape::default();
        assert_eq!((shape.services, shape.names, shape.outcomes), (20, 25, 2));
        assert_eq!(Shape::new(50, 20_000).groups(), 20_000);
        assert_eq!(Shape::new(50, 7).groups(), 7);
        assert_eq!(Shape::wide(512).groups(), 20_000);
    }

    #[test]
    fn a_shape_without_spans_or_groups_is_refused() {
        assert!(Shape::default().check().is_ok());
        assert!(Shape::new(0, 1000).check().is_err());
        let refused = Shape::new(512, 0).check().unwrap_err();
        assert_eq!(refused.to_string(), "services is 0: it has to be from 1 to 100000");
    }
}
