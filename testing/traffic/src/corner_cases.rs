//! Random spans with many corner cases: bounds of buckets, half microseconds, boundaries of
//! windows, and ends before their start.

use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span};
use tributary_oracle::{BOUNDS_MS, Delta, WINDOW_MS, WindowEnd, kind_name, status_name};

use crate::Rng;
use crate::otlp::{service_spans, span, status, text};

const SERVICES: usize = 5;
const NAMES: usize = 10;

const SECOND_NS: u64 = 1_000_000_000;
/// The ages of the windows that get late spans, in seconds before the start of the test.
const LATE_SECONDS: [u64; 8] = [120, 330, 900, 2_040, 3_700, 7_260, 14_000, 36_000];
/// An age that exceeds every lateness limit.
const TOO_LATE_NS: u64 = 40 * 24 * 3600 * SECOND_NS;

pub type Tally = tributary_oracle::Tally<GroupId>;

/// The index of a group among the [`Groups`] of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub usize);

impl GroupId {
    fn kind(self) -> i32 {
        1 + self.0 as i32 % 5
    }

    fn status(self) -> i32 {
        self.0 as i32 % 3
    }
}

/// The groups to which a test sends spans. No other test uses them.
#[derive(Clone, Debug)]
pub struct Groups {
    /// The prefix of the service names, which is unique to the test.
    prefix: String,
}

/// The labels that identify a group's series.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Series {
    pub service: String,
    pub name: String,
    pub kind: &'static str,
    pub status: &'static str,
}

impl Groups {
    pub const COUNT: usize = SERVICES * NAMES;

    pub fn new(prefix: &str) -> Self {
        Groups { prefix: prefix.to_owned() }
    }

    /// A pattern for `service_name` that matches only the services of these groups.
    pub fn services(&self) -> String {
        format!("{}-.*", self.prefix)
    }

    pub fn series(&self, group: GroupId) -> Series {
        Series {
            service: self.service(group),
            name: format!("op-{}", group.0 / SERVICES),
            kind: kind_name(group.kind()),
            status: status_name(Some(group.status())),
        }
    }

    fn service(&self, group: GroupId) -> String {
        format!("{}-{}", self.prefix, group.0 % SERVICES)
    }
}

/// The spans of one request, and their expected counts.
#[derive(Debug, Default)]
pub struct Drawn {
    pub spans: Vec<ResourceSpans>,
    pub deltas: Vec<(GroupId, WindowEnd, Delta)>,
    /// The number of spans beyond the lateness limit. They are not counted, and the response
    /// reports their number.
    pub rejected: u64,
}

/// Draws up to 400 spans of one or two services. One request in ten also has spans that are too
/// late.
pub fn draw(groups: &Groups, test_began_ns: u64, now_ns: u64, seed: u64) -> Drawn {
    let rng = &mut Rng::new(seed);
    let mut drawn = Drawn::default();
    let has_rejected = rng.one_in(10);
    let count = match rng.below(10) {
        0..=5 => rng.between(1..5),
        6..=8 => rng.between(5..40),
        _ => rng.between(40..200),
    };
    for _ in 0..rng.between(1..3) {
        let service = rng.below(SERVICES);
        let mut spans = Vec::new();
        for _ in 0..count {
            let end_ns = draw_end(test_began_ns, now_ns, rng);
            spans.push(drawn.counted_span(groups, service, end_ns, rng));
        }
        if has_rejected {
            spans.push(group_span(groups, GroupId(service), now_ns - TOO_LATE_NS, Some(1), rng));
            drawn.rejected += 1;
        }
        drawn.spans.push(service_spans(&groups.service(GroupId(service)), spans));
    }
    drawn
}

/// Draws `count` spans of one service, which all ended within the last second.
pub fn draw_recent(groups: &Groups, count: usize, now_ns: u64, seed: u64) -> Drawn {
    let rng = &mut Rng::new(seed);
    let mut drawn = Drawn::default();
    let service = rng.below(SERVICES);
    let mut spans = Vec::with_capacity(count);
    for _ in 0..count {
        let end_ns = now_ns - rng.between(0..SECOND_NS);
        spans.push(drawn.counted_span(groups, service, end_ns, rng));
    }
    drawn.spans.push(service_spans(&groups.service(GroupId(service)), spans));
    drawn
}

impl Drawn {
    /// Draws a span of the service, and adds it to the expected counts.
    fn counted_span(
        &mut self,
        groups: &Groups,
        service: usize,
        end_ns: u64,
        rng: &mut Rng,
    ) -> Span {
        let group = GroupId(rng.below(NAMES) * SERVICES + service);
        let duration_ns = draw_duration(rng);
        self.deltas.push((
            group,
            WindowEnd::containing(end_ns),
            Delta::from_duration(duration_ns.unwrap_or(0)),
        ));
        group_span(groups, group, end_ns, duration_ns, rng)
    }
}

/// Draws a duration. `None` means that the span ends before it begins, which counts as zero.
fn draw_duration(rng: &mut Rng) -> Option<u64> {
    Some(match rng.below(20) {
        0 => return None,
        1 => 0,
        2..=6 => rng.one_of(&BOUNDS_MS) * 1_000_000 - 1 + rng.between(0..3),
        7..=9 => rng.between(0..1_000_000) * 1000 + rng.between(499..501),
        10 => rng.between(15..100) * SECOND_NS,
        _ => 10f64.powf(5.0 + 5.3 * rng.unit()) as u64,
    })
}

fn draw_end(test_began_ns: u64, now_ns: u64, rng: &mut Rng) -> u64 {
    let window_ns = WINDOW_MS as u64 * 1_000_000;
    match rng.below(20) {
        0..=11 => now_ns - rng.between(0..SECOND_NS),
        12..=14 => now_ns - rng.between(0..20 * SECOND_NS),
        15 => now_ns / window_ns * window_ns,
        16 => now_ns + rng.between(0..SECOND_NS),
        17 => test_began_ns - rng.between(0..180 * SECOND_NS),
        _ => test_began_ns - rng.one_of(&LATE_SECONDS) * SECOND_NS - rng.between(0..5 * SECOND_NS),
    }
}

fn group_span(
    groups: &Groups,
    group: GroupId,
    end_ns: u64,
    duration_ns: Option<u64>,
    rng: &mut Rng,
) -> Span {
    let start_ns = match duration_ns {
        Some(duration_ns) => end_ns - duration_ns,
        None => end_ns + rng.between(1..SECOND_NS),
    };
    Span {
        trace_id: [rng.next_u64(), rng.next_u64()].map(u64::to_be_bytes).concat(),
        span_id: rng.next_u64().to_be_bytes().into(),
        kind: group.kind(),
        attributes: vec![text("http.route", &format!("/r/{}", rng.below(9)))],
        status: Some(status(group.status())),
        ..span(&groups.series(group).name, start_ns, end_ns)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn every_group_has_series_of_its_own() {
        let groups = Groups::new("run");
        let series: HashSet<_> = (0..Groups::COUNT).map(|n| groups.series(GroupId(n))).collect();
        assert_eq!(series.len(), Groups::COUNT);
    }

    #[test]
    fn the_deltas_are_what_the_spans_say() {
        let now_ns = 2_000_000_000 * SECOND_NS;
        let groups = Groups::new("run");
        for seed in 0..200 {
            let drawn = if seed % 2 == 0 {
                draw(&groups, now_ns - SECOND_NS, now_ns, seed)
            } else {
                draw_recent(&groups, 512, now_ns, seed)
            };
            let spans = drawn.spans.iter().flat_map(|r| &r.scope_spans[0].spans);
            let (late, counted): (Vec<_>, Vec<_>) =
                spans.partition(|span| span.end_time_unix_nano < now_ns - TOO_LATE_NS / 2);
            assert_eq!(late.len() as u64, drawn.rejected);
            assert_eq!(counted.len(), drawn.deltas.len());
            for (span, (group, end, delta)) in counted.iter().zip(&drawn.deltas) {
                let took = span.end_time_unix_nano.saturating_sub(span.start_time_unix_nano);
                assert_eq!(*delta, Delta::from_duration(took));
                assert_eq!(*end, WindowEnd::containing(span.end_time_unix_nano));
                assert_eq!(span.name, groups.series(*group).name);
            }
        }
    }
}
