//! Random histories of spans, deletes, checkpoints and rollups, which are applied to a store and to
//! the oracle.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::select;
use tributary_model::{
    Delta, Family, Group, Labels, Layout, Naming, SpanKind, StatusCode, WindowEnd,
};
use tributary_oracle::{Counter, Timeline};
use tributary_query::parse_selector;
use tributary_selection::Matcher;
use tributary_store::RetentionCutoffs;
use tributary_time::{Millis, Timestamp};

use super::{DAY_S, HOUR_S, World, deltas, merged, time_at, time_range};
use crate::{Options, Reader};

#[derive(Clone, Debug)]
pub(super) struct History {
    events: Vec<Event>,
    /// Whether all data up to midnight expires at the end.
    expires: bool,
    pub(super) complete_to_s: i64,
    idle_s: i64,
}

#[derive(Clone, Debug)]
enum Event {
    /// Spans are sent. The bursts of different events overlap, so many of their spans are late.
    Send {
        member: Member,
        layout: usize,
        weight: u64,
        bursts: Vec<Burst>,
    },
    Delete {
        selector: &'static str,
        range_s: Option<(i64, i64)>,
    },
    Compact,
    /// The data up to midnight is rolled up by the minute, or by the hour.
    RollUp {
        by_hour: bool,
    },
}

/// A label set. Its numbers are indexes.
#[derive(Clone, Debug)]
struct Member {
    service: u8,
    /// The number of the operation. [`OVERFLOW`] stands for the overflow group.
    operation: u8,
    has_errors: bool,
    /// Whether its spans are calls to a peer.
    is_client: bool,
    labels: usize,
}

/// Spans at regular intervals.
#[derive(Clone, Copy, Debug)]
struct Burst {
    first_s: i64,
    spans: i64,
    distance_s: i64,
}

/// A store and the oracle, after the same history.
pub(super) struct Outcome {
    pub(super) world: World,
    pub(super) timeline: Timeline,
    /// The oracle's counters. Each span is given by its duration in nanoseconds and its weight.
    pub(super) counters: BTreeMap<Group, Counter<(u64, u64)>>,
}

type Pairs = &'static [(&'static str, &'static str)];

const EU: Pairs = &[("region", "eu")];
/// Dimensions and external labels. Some of them have the same names, or those of other labels.
const LABELS: [(Pairs, Pairs); 11] = [
    (&[], EU),
    (&[], &[("region", "us")]),
    (&[("service.version", "1")], EU),
    (&[("service.version", "2"), ("deployment.environment", "prod")], EU),
    (&[("span_nested", "true"), ("k8s.namespace.name", "shop")], EU),
    (&[("deployment.environment", "test")], &[]),
    (&[("region", "ap")], &[]),
    (&[("region", "ap")], EU),
    (&[("deployment.environment", "prod")], &[("deployment_environment", "lab")]),
    (&[("deployment.environment", "prod"), ("deployment_environment", "old")], EU),
    (&[], &[("service_name", "s1")]),
];
const OVERFLOW: u8 = 3;
/// The durations of spans. No default bound lies inside their fine buckets, so `le` is exact in
/// every layout.
const DURATIONS_MS: [u64; 9] = [1, 3, 7, 27, 125, 343, 1000, 3000, 30_000];
const DELETED: [&str; 5] = [
    r#"{service_name="s0"}"#,
    r#"{span_name="o0"}"#,
    r#"{service_name="s1",span_name="o1"}"#,
    r#"{status_code="STATUS_CODE_ERROR"}"#,
    r#"{service_version="1"}"#,
];
/// A delete applies to the groups that have data on its days or the day before. A span at this
/// time makes that true for all groups that exist.
const DAY_BEFORE_S: i64 = -20 * HOUR_S;
/// A time partition moves to blocks once its shard has a later partition. A span at this time
/// creates that later partition.
const MUCH_LATER_S: i64 = 48 * HOUR_S;

/// Histories of some minutes around midnight, with pauses near the idle time.
pub(super) fn short_histories() -> impl Strategy<Value = History> {
    let burst = (-300..600i64, 1..8i64, select(vec![3i64, 10, 10, 20, 60, 70, 80]));
    let events = events(burst, (-300..600i64, 1..300i64));
    (events, prop::bool::weighted(0.1), 200..1100i64).prop_map(
        |(events, expires, complete_to_s)| History { events, expires, complete_to_s, idle_s: 60 },
    )
}

/// Histories of more than a day, which get blocks and summaries.
pub(super) fn long_histories() -> impl Strategy<Value = History> {
    let distance_s = select(vec![10i64, 10, 10, 20, 500, HOUR_S + 10]);
    let burst = (-6 * HOUR_S..16 * HOUR_S, 1..500i64, distance_s).prop_map(
        |(first_s, spans, distance_s)| (first_s, spans.min(6 * HOUR_S / distance_s), distance_s),
    );
    let events = events(burst, (-6 * HOUR_S..16 * HOUR_S, 1..4 * HOUR_S));
    let complete_to_s = prop_oneof![Just(50 * HOUR_S), 0..30 * HOUR_S];
    (events, prop::bool::weighted(0.1), complete_to_s).prop_map(
        |(events, expires, complete_to_s)| History {
            events,
            expires,
            complete_to_s,
            idle_s: HOUR_S,
        },
    )
}

/// Histories of two weeks around the end of a month, which get operation sums. Many spans and
/// deletes lie near midnight.
pub(super) fn daily_histories() -> impl Strategy<Value = History> {
    let time_s = |days: Range<i64>| {
        let time_of_day_s = prop_oneof![select(vec![0, 10, -10, -1800, 1800, -HOUR_S]), 0..DAY_S];
        (days, time_of_day_s).prop_map(|(day, seconds)| day * DAY_S + seconds)
    };
    let burst = (time_s(-7..5), 1..12i64, select(vec![10, 7 * HOUR_S, DAY_S, DAY_S, 2 * DAY_S]));
    // Each delete has to reach `DAY_BEFORE_S` or `MUCH_LATER_S`.
    let deleted = (time_s(-9..2), time_s(0..9));
    let deleted = deleted.prop_map(|(from_s, to_s)| (from_s, (to_s - from_s).max(1800)));
    events(burst, deleted).prop_map(|mut events| {
        events.insert(events.len() * 2 / 3, Event::Compact);
        History { events, expires: false, complete_to_s: 30 * DAY_S, idle_s: HOUR_S }
    })
}

/// Random events. `burst` gives the fields of a [`Burst`], and `deleted` gives the start and the
/// length of a deleted range.
fn events(
    burst: impl Strategy<Value = (i64, i64, i64)> + 'static,
    deleted: impl Strategy<Value = (i64, i64)> + 'static,
) -> impl Strategy<Value = Vec<Event>> {
    let burst = burst.prop_map(|(first_s, spans, distance_s)| Burst { first_s, spans, distance_s });
    let layout = select(vec![0usize, 0, 0, 0, 0, 0, 1, 2]);
    let weight = select(vec![1024u64, 1024, 1024, 1025, 10_239]);
    let send = (members(), layout, weight, prop::collection::vec(burst, 1..4)).prop_map(
        |(member, layout, weight, bursts)| Event::Send { member, layout, weight, bursts },
    );
    let range_s = deleted.prop_map(|(from_s, length_s)| (from_s, from_s + length_s));
    let delete = (select(DELETED.to_vec()), prop::option::weighted(0.8, range_s))
        .prop_map(|(selector, range_s)| Event::Delete { selector, range_s });
    let event = prop_oneof![
        20 => send,
        4 => delete,
        4 => Just(Event::Compact),
        1 => any::<bool>().prop_map(|by_hour| Event::RollUp { by_hour }),
    ];
    prop::collection::vec(event, 2..14)
}

fn members() -> impl Strategy<Value = Member> {
    let labels = prop_oneof![2 => Just(0usize), 2 => 0..6usize, 1 => 0..LABELS.len()];
    (0..2u8, 0..=OVERFLOW, prop::bool::weighted(0.2), any::<bool>(), labels).prop_map(
        |(service, operation, has_errors, is_client, labels)| Member {
            service,
            operation,
            has_errors,
            is_client,
            labels,
        },
    )
}

impl History {
    pub(super) async fn apply(&self) -> Outcome {
        let complete_to_ms = time_at(self.complete_to_s).as_ms();
        let mut outcome = Outcome {
            world: World::with(Default::default(), self.complete_to_s).await,
            timeline: Timeline {
                idle_ms: self.idle_s * 1000,
                ..Timeline::complete_to(complete_to_ms)
            },
            counters: BTreeMap::new(),
        };
        for (number, event) in (1..).zip(&self.events) {
            match event {
                Event::Send { member, layout, weight, bursts } => {
                    outcome.send(member, &layouts()[*layout], *weight, bursts).await;
                }
                Event::Delete { selector, range_s } => {
                    outcome.delete(number, selector, *range_s).await;
                }
                Event::Compact => outcome.world.compact().await,
                Event::RollUp { by_hour } => outcome.cut_at_midnight(*by_hour, false).await,
            }
        }
        if self.expires {
            outcome.cut_at_midnight(true, true).await;
        }
        outcome
    }
}

impl Outcome {
    pub(super) fn source(&self, parallel_tasks: usize) -> Reader {
        self.world.source_with(Options {
            idle: Duration::from_millis(self.timeline.idle_ms as u64),
            bounds_ns: Some(Layout::default().bounds_ns().to_vec()),
            parallel_tasks,
            ..Options::default()
        })
    }

    async fn send(&mut self, member: &Member, layout: &Layout, weight: u64, bursts: &[Burst]) {
        let width = layout.window_width();
        let times_of =
            |burst: Burst| (0..burst.spans).map(move |nth| burst.first_s + nth * burst.distance_s);
        let times_s = bursts.iter().copied().flat_map(times_of).chain([DAY_BEFORE_S, MUCH_LATER_S]);
        let groups = member.groups();
        let mut windows = BTreeMap::<_, Delta>::new();
        for time_s in times_s {
            let end = time_at(time_s).floor(width);
            let duration = (time_s * time_s / 7) as usize % DURATIONS_MS.len();
            let duration_ns = DURATIONS_MS[duration] * 1_000_000;
            let delta = windows.entry(WindowEnd::at(end)).or_default();
            delta.observe_weighted(layout, duration_ns, weight);
            for group in &groups {
                let counter = self.counters.entry(group.clone()).or_default();
                counter.add(width.as_ms(), end.as_ms(), (duration_ns, weight));
            }
        }
        let group_deltas = |group: Group| {
            let mut windows = windows.clone();
            if !group.family.has_histogram() {
                for delta in windows.values_mut() {
                    delta.buckets.clear();
                }
            }
            deltas(layout, group, windows)
        };
        let content = merged(groups.into_iter().map(group_deltas));
        self.world.ship(1, content, Timestamp::from_ms(self.timeline.complete_to_ms)).await;
    }

    async fn delete(&mut self, id: u128, selector: &str, range_s: Option<(i64, i64)>) {
        let range = time_range(range_s);
        self.world.delete(id, selector, range).await;
        let matchers = parse_selector(selector).expect("valid");
        for (group, counter) in &mut self.counters {
            if Matcher::all_match(&matchers, &Naming::default().labels(group)) {
                counter.delete(&self.timeline, range.from.as_ms(), range.to.as_ms());
            }
        }
    }

    async fn cut_at_midnight(&mut self, by_hour: bool, expires: bool) {
        let cutoff_ms = |is_reached: bool| time_at(if is_reached { 0 } else { -2 * DAY_S }).as_ms();
        let timeline = &mut self.timeline;
        let is_done = timeline.hours_until_ms >= cutoff_ms(by_hour);
        if is_done && !expires {
            return;
        }
        timeline.minutes_until_ms = cutoff_ms(true);
        timeline.hours_until_ms = timeline.hours_until_ms.max(cutoff_ms(by_hour));
        timeline.expired_until_ms = cutoff_ms(expires);
        let cutoffs = RetentionCutoffs {
            raw: Timestamp::from_ms(timeline.minutes_until_ms),
            minutes: Timestamp::from_ms(timeline.hours_until_ms),
            hours: Timestamp::from_ms(timeline.expired_until_ms),
            ..RetentionCutoffs::default()
        };
        self.world.set_retention("default", cutoffs).await;
    }
}

impl Member {
    /// The groups of all families in which a span of this label set counts.
    fn groups(&self) -> Vec<Group> {
        let (dimensions, external) = LABELS[self.labels];
        let mut own = Group {
            family: Family::Spans,
            service: format!("s{}", self.service),
            span_name: format!("o{}", self.operation),
            kind: if self.is_client { SpanKind::Client } else { SpanKind::Server },
            status: if self.has_errors { StatusCode::Error } else { StatusCode::Unset },
            dimensions: Labels::from_pairs(dimensions.iter().copied()),
            external: Labels::from_pairs(external.iter().copied()),
        };
        let instance = Labels::from_pairs([("instance", own.span_name.as_str())]);
        let unnamed = Group { span_name: String::new(), dimensions: instance, ..own.clone() };
        let instance_group = Group { family: Family::Instances, ..unnamed.clone() };
        let sum_group = Group {
            family: Family::Sum("tokens".into()),
            kind: SpanKind::default(),
            status: StatusCode::default(),
            ..unnamed
        };
        if self.operation == OVERFLOW {
            own.span_name.clear();
            own.dimensions.remove("service.version");
            own.dimensions.set("otel.metric.overflow", "true");
        }
        let mut call_group = Group { family: Family::Dependencies, ..own.clone() };
        if self.operation != OVERFLOW {
            call_group.dimensions.set("peer", format!("db{}", self.operation % 2));
            call_group.dimensions.set("peer_kind", "database");
        }
        [own, instance_group, sum_group]
            .into_iter()
            .chain(self.is_client.then_some(call_group))
            .collect()
    }
}

/// The default layout, one with other bounds, and one that also has wider windows.
fn layouts() -> [Layout; 3] {
    let with_other_bounds = |width_s| {
        Layout::new(Millis::from_secs(width_s), vec![5_000_000, 10_000_000]).expect("ascends")
    };
    [Layout::default(), with_other_bounds(10), with_other_bounds(20)]
}
