//! The section `edge`: how spans are counted, and the limits of an edge.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{DEFAULT_DIMENSIONS, Duration, Layout, MAX_DIMENSIONS};
use tributary_query::source::MAX_HOLD;

use crate::Size;
use crate::checks::Checks;
use crate::yaml::section;

const DAY: Duration = Duration::days(1);
const YEAR: Duration = Duration::days(366);
const MAX_EXTERNAL_LABELS: usize = 64;
const MAX_NAME_BYTES: usize = 255;

section! {
    /// How spans are counted, and the limits of an edge.
    pub struct Edge {
        /// Width of the windows in which spans are counted, by the time at which they ended. It
        /// divides a day.
        pub window: Duration = Duration::seconds(10),
        /// How long after its end a window is sent to the core. Spans that come later still count
        /// in it. `window` and `grace` together are at most 1m, since queries wait no longer for
        /// complete data.
        pub grace: Duration = Duration::seconds(2),
        /// The shape of the latency histogram.
        pub histogram: Histogram = Histogram::default(),
        /// Attributes that become labels: the span's, or else its resource's. A list here replaces
        /// the default one. A tenant can have its own, and its own histogram.
        pub dimensions: Vec<String> = DEFAULT_DIMENSIONS.map(String::from).to_vec(),
        /// Labels of this edge, on all that it counts, such as { region: eu-1 }.
        pub external_labels: BTreeMap<String, String> = BTreeMap::new(),
        /// A span that ended longer ago than this when it arrived is dropped, with reason `late`.
        pub max_span_age: Duration = Duration::days(30),
        /// A span that ends further ahead of the clock than this is dropped, with reason `future`.
        pub max_span_ahead: Duration = Duration::minutes(10),
        /// Whether to keep exemplars: the slowest span of each label set and minute, with a link to
        /// its trace.
        pub exemplars: bool = true,
        /// Recognises requests that are sent again, so that they count once.
        pub dedup: Dedup = Dedup::default(),
        /// Limits of the label sets that are counted.
        pub label_sets: GroupLimits = GroupLimits::default(),
        /// Requests on disk that were not counted into batches yet.
        pub journal: Journal = Journal::default(),
        /// Batches on disk that the core does not have yet.
        pub outbox: Outbox = Outbox::default(),
        /// What happens after SIGTERM. A second signal ends the waiting.
        pub shutdown: Shutdown = Shutdown::default(),
    }
}

section! {
    /// The shape of the latency histogram.
    pub struct Histogram {
        /// The `le` values of the `_bucket` series, ascending. +Inf is added. Quantiles do not
        /// depend on them, since every span is also counted in a fine bucket.
        pub bounds: Vec<Duration> = [
            2, 4, 6, 8, 10, 50, 100, 200, 400, 800, 1_000, 1_400, 2_000, 5_000, 10_000, 15_000,
        ].map(Duration::ms).to_vec(),
    }
}

section! {
    /// Recognises requests that are sent again, so that they count once.
    pub struct Dedup {
        /// How long a request is remembered. 0s: never.
        pub window: Duration = Duration::minutes(10),
    }
}

section! {
    /// Limits of the label sets that are counted.
    pub struct GroupLimits {
        /// Maximum number of label sets. Spans of further ones count in overflow label sets, which
        /// keep only service, kind, status, environment, namespace and peer. 0: as many as fit into
        /// their share of `memory`.
        pub limit: u64 = 0,
        /// A label set without spans for this long is removed.
        pub idle: Duration = Duration::minutes(60),
    }
}

section! {
    /// Requests on disk that were not counted into batches yet.
    pub struct Journal {
        /// Maximum size. A full journal rejects requests, which clients send again, until the
        /// outbox has free space.
        pub max_size: Size = Size::gib(1),
    }
}

section! {
    /// Batches on disk that the core does not have yet.
    pub struct Outbox {
        /// Maximum size. While the outbox is full, requests stay in the journal.
        pub max_size: Size = Size::gib(10),
    }
}

section! {
    /// What happens after SIGTERM. A second signal ends the waiting.
    pub struct Shutdown {
        /// How long a node that listens beyond loopback serves on after it has reported that it is
        /// not ready, so that load balancers can follow.
        pub delay: Duration = Duration::seconds(5),
        /// How long an edge then tries to send its remaining counts. What is left stays on its
        /// disk.
        pub timeout: Duration = Duration::seconds(20),
    }
}

impl Edge {
    pub(crate) fn check(&self, checks: &mut Checks) {
        // How long queries wait for complete data. A window and its grace period together must not
        // be longer.
        let most = Duration::ms(MAX_HOLD.as_ms().unsigned_abs());
        let window = Duration::ms(self.window.as_ms());
        let in_range = (Duration::seconds(1)..=most).contains(&window);
        if window != self.window || !in_range || !DAY.as_ms().is_multiple_of(window.as_ms()) {
            let wanted =
                format!("a duration from 1s to {most} that divides a day, such as 5s, 10s or 30s");
            checks.invalid("window", self.window, wanted);
        } else {
            let max_grace = Duration::ms(most.as_ms() - window.as_ms());
            checks.within("grace", self.grace, Duration::ZERO..=max_grace);
        }
        checks.section("histogram", |checks| self.histogram.check(checks));
        check_attributes("dimensions", &self.dimensions, checks);
        self.check_external_labels(checks);
        checks.within(
            "max_span_age",
            self.max_span_age,
            Duration::minutes(1)..=Duration::days(3660),
        );
        checks.within("max_span_ahead", self.max_span_ahead, Duration::ZERO..=DAY);
        checks.section("dedup", |checks| {
            checks.within("window", self.dedup.window, Duration::ZERO..=DAY);
        });
        checks.section("label_sets", |checks| {
            checks.within("limit", self.label_sets.limit, 0..=1_000_000_000);
            checks.within("idle", self.label_sets.idle, Duration::minutes(1)..=YEAR);
        });
        checks.section("journal", |checks| {
            checks.within("max_size", self.journal.max_size, Size::mib(16)..=Size::gib(16 << 10));
        });
        checks.section("outbox", |checks| {
            checks.within("max_size", self.outbox.max_size, Size::mib(64)..=Size::gib(16 << 10));
        });
        checks.section("shutdown", |checks| {
            checks.within("delay", self.shutdown.delay, Duration::ZERO..=Duration::minutes(10));
            checks.within("timeout", self.shutdown.timeout, Duration::ZERO..=DAY);
        });
    }

    fn check_external_labels(&self, checks: &mut Checks) {
        checks.count("external_labels", self.external_labels.len(), 0..=MAX_EXTERNAL_LABELS);
        for (name, value) in &self.external_labels {
            let field = format!("external_labels.{name}");
            if !is_label_name(name) {
                let wanted = "a label's name: letters, digits and _, no digit first, not two _ \
                              first, not le";
                checks.invalid(&field, format_args!("{name:?}"), wanted);
            } else if value.is_empty() || value.len() > MAX_NAME_BYTES {
                let wanted = format!("a text of 1 to {MAX_NAME_BYTES} bytes");
                checks.invalid(&field, format_args!("{value:?}"), wanted);
            }
        }
    }
}

pub(crate) fn check_attributes(list: &str, names: &[String], checks: &mut Checks) {
    checks.count(list, names.len(), 0..=MAX_DIMENSIONS);
    let mut seen = BTreeSet::new();
    for (at, name) in names.iter().enumerate() {
        let field = format!("{list}[{at}]");
        check_attribute(&field, name, checks);
        if !name.is_empty() && !seen.insert(name) {
            checks.invalid(&field, format_args!("{name:?}"), "each attribute once");
        }
    }
}

pub(crate) fn check_attribute(field: &str, name: &str, checks: &mut Checks) {
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        let wanted = format!("the name of an attribute, of 1 to {MAX_NAME_BYTES} bytes");
        checks.invalid(field, format_args!("{name:?}"), wanted);
    }
}

impl Histogram {
    pub fn bounds_ns(&self) -> Vec<u64> {
        self.bounds.iter().map(|bound| bound.as_ns()).collect()
    }

    pub(crate) fn check(&self, checks: &mut Checks) {
        checks.count("bounds", self.bounds.len(), 1..=Layout::MAX_BOUNDS);
        let mut before = Duration::ZERO;
        for (at, bound) in self.bounds.iter().enumerate() {
            if *bound <= before {
                let wanted = format!("more than {before}: bounds ascend");
                checks.invalid(&format!("bounds[{at}]"), bound, wanted);
            }
            before = before.max(*bound);
        }
    }
}

/// Whether a name is allowed for an external label. The query engine reserves names that begin with
/// two underscores, and histograms reserve `le`.
fn is_label_name(name: &str) -> bool {
    tributary_model::is_external_label(name) && name.len() <= MAX_NAME_BYTES
}
