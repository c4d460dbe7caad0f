//! The reads of a shard that are compared, and the results that the oracle expects of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use tributary_model::{Group, GroupId, LayoutId, Naming, Tenant};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{
    CounterSum, DeltaColumns, GroupHistory, GroupSelector, Projection, TimeRange, View,
};
use tributary_time::{Millis, Timestamp};

use crate::histories::calendar::{month_of, month_start, text};
use crate::histories::names::{BOUNDS_NS, Names};
use crate::histories::oracle::plain::{GroupResult, MinuteKey, Opening, Plain, Slowest};
use crate::histories::oracle::state::{Completeness, State};
use crate::histories::wire;

/// A read of one shard.
#[derive(Clone, Debug)]
pub(crate) enum Question {
    Groups {
        tenant: usize,
        groups: Vec<usize>,
        from: i64,
        to: i64,
    },
    Series {
        tenant: usize,
        series: Vec<usize>,
        from: i64,
        to: i64,
    },
    Exemplars {
        tenant: usize,
        groups: Vec<usize>,
        from: i64,
        to: i64,
    },
    /// Finds the groups that match and have windows in a range.
    Find {
        tenant: usize,
        matchers: Vec<(&'static str, MatchOp, &'static str)>,
        from: i64,
        to: i64,
    },
    Completeness,
    /// Reads all groups and series with their data, and the completeness time.
    Everything,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Groups(Vec<GroupAnswer>),
    Series(Vec<BTreeMap<i64, u64>>),
    Exemplars(Vec<BTreeMap<i64, Slowest>>),
    Found(BTreeSet<usize>),
    Completeness(Completeness),
    Everything(Plain, Completeness),
    /// A result that is wrong in every state, with the reason.
    Wrong(String),
}

/// A group's data by layout, and the ranges in which it was deleted.
type GroupAnswer = (BTreeMap<usize, GroupResult>, Vec<(i64, i64)>);

/// The result of a read, or an error if the shard cannot be read now.
pub(crate) type Asked = Result<Answer, String>;

impl Question {
    pub(crate) fn draw(rng: &mut StdRng, state: &State) -> Self {
        let tenant = rng.gen_range(0..=Names::SPOKEN.0);
        let (from, to) = range(rng, &state.plain);
        match rng.gen_range(0..11) {
            0 => Question::Completeness,
            10 => Question::Exemplars {
                tenant,
                groups: random_subset(rng, Names::SPOKEN.1 + 1),
                from,
                to,
            },
            4..6 => Question::Find { tenant, matchers: matchers(rng), from, to },
            1..4 => Question::Series {
                tenant,
                series: random_subset(rng, Names::SPOKEN.2 + 1),
                from,
                to,
            },
            _ => Question::Groups {
                tenant,
                groups: random_subset(rng, Names::SPOKEN.1 + 1),
                from,
                to,
            },
        }
    }

    pub(crate) async fn ask(&self, view: &View, shard: usize, names: &Names) -> Asked {
        let unreadable = |error: tributary_disk::DiskError| error.to_string();
        let answer = match self {
            Question::Groups { tenant, groups, from, to } => {
                let known = names.groups(shard, *tenant);
                let ids: Vec<_> = groups.iter().map(|group| known[*group].0).collect();
                let tenant = &names.tenants[*tenant];
                let range = wire::range(*from, *to);
                let buckets =
                    Projection { bounds_ns: Some(BOUNDS_NS.into()), ..Projection::default() };
                let asked = view
                    .group_histories(
                        tenant,
                        &ids,
                        range,
                        &Projection { sums: true, ..buckets.clone() },
                    )
                    .await;
                let asked = asked.map_err(unreadable)?;
                for depth in [Projection::default(), buckets] {
                    let less = view.group_histories(tenant, &ids, range, &depth).await;
                    if projected_values(&less.map_err(unreadable)?, &depth)
                        != projected_values(&asked, &depth)
                    {
                        return Ok(Answer::Wrong(format!("{depth:?} alone say something else")));
                    }
                }
                let result: Result<_, _> =
                    asked.into_iter().map(|result| group_answer(result, names)).collect();
                result.map_or_else(Answer::Wrong, Answer::Groups)
            }
            Question::Series { tenant, series, from, to } => {
                let known = names.series(shard, *tenant);
                let ids: Vec<_> = series.iter().map(|series| known[*series].0).collect();
                let TimeRange { from, to } = wire::range(*from, *to);
                let asked = view.samples(&names.tenants[*tenant], &ids, from, to).await;
                let asked = asked.map_err(unreadable)?;
                let found = view.find_series(&names.tenants[*tenant], &[], from, to).await;
                let found = found.map_err(unreadable)?;
                let mut result = ids.iter().zip(&asked);
                if !result.all(|(id, points)| points.is_empty() || found.contains_key(id)) {
                    return Ok(Answer::Wrong("a series with samples is not found".into()));
                }
                let bits = asked.into_iter().map(|points| {
                    points
                        .into_iter()
                        .map(|(time, value)| (time.as_ms(), super::wire::value_to_bits(&value)))
                        .collect()
                });
                Answer::Series(bits.collect())
            }
            Question::Exemplars { tenant, groups, from, to } => {
                let known = names.groups(shard, *tenant);
                let ids: Vec<_> = groups.iter().map(|group| known[*group].0).collect();
                let TimeRange { from, to } = wire::range(*from, *to);
                let asked = view.exemplars(&names.tenants[*tenant], &ids, from, to).await;
                let asked = asked.map_err(unreadable)?;
                let result = asked.iter().map(wire::slowest);
                Answer::Exemplars(result.collect())
            }
            Question::Find { tenant, matchers, from, to } => {
                let matchers: Vec<_> = matchers.iter().map(matcher).collect();
                let known = names.groups(shard, *tenant);
                let range = wire::range(*from, *to);
                let found = find(view, known, &names.tenants[*tenant], &matchers, range).await;
                found.map_err(unreadable)?.map_or_else(Answer::Wrong, Answer::Found)
            }
            Question::Completeness => Answer::Completeness(completeness(view)),
            Question::Everything => {
                let content = view.content().await.map_err(unreadable)?;
                match wire::read(&content, names, shard) {
                    Ok(mut plain) => {
                        let exemplars = all_exemplars(view, names, shard).await;
                        plain.exemplars = exemplars.map_err(unreadable)?;
                        Answer::Everything(plain, completeness(view))
                    }
                    Err(wrong) => Answer::Wrong(wrong),
                }
            }
        };
        Ok(answer)
    }

    pub(crate) fn expected(&self, state: &State, shard: usize, names: &Names) -> Answer {
        match self {
            Question::Find { tenant, matchers, from, to } => {
                let matchers: Vec<_> = matchers.iter().map(matcher).collect();
                let groups = names.groups(shard, *tenant).iter().enumerate();
                let found = groups.filter(|(number, (_, group))| {
                    let result = state.plain.group(
                        *tenant,
                        *number,
                        *from,
                        *to,
                        &state.cutoffs(*tenant),
                        &names.classic_buckets,
                    );
                    let has_windows = result.values().any(|result| !result.windows.is_empty());
                    has_windows && !group.family.is_aggregate() && matches(&matchers, group)
                });
                Answer::Found(found.map(|(number, _)| number).collect())
            }
            Question::Groups { tenant, groups, from, to } => {
                let cutoffs = state.cutoffs(*tenant);
                let result = |group: &usize| {
                    let result = state.plain.group(
                        *tenant,
                        *group,
                        *from,
                        *to,
                        &cutoffs,
                        &names.classic_buckets,
                    );
                    (result, state.deleted(*tenant, *group))
                };
                Answer::Groups(groups.iter().map(result).collect())
            }
            Question::Series { tenant, series, from, to } => {
                let from = state.cutoffs(*tenant).samples.max(*from);
                let results =
                    series.iter().map(|series| state.plain.series(*tenant, *series, from, *to));
                Answer::Series(results.collect())
            }
            Question::Exemplars { tenant, groups, from, to } => {
                let from = state.cutoffs(*tenant).exemplars.max(*from);
                let results =
                    groups.iter().map(|group| state.plain.exemplars(*tenant, *group, from, *to));
                Answer::Exemplars(results.collect())
            }
            Question::Completeness => Answer::Completeness(state.completeness()),
            Question::Everything => Answer::Everything(state.kept(), state.completeness()),
        }
    }
}

/// Services are called `s0`, `s1`, …, and their routes `/0`, `/1`, …
fn matchers(rng: &mut StdRng) -> Vec<(&'static str, MatchOp, &'static str)> {
    use MatchOp::{Equal, NotEqual, NotRegex, Regex};
    const ALL: [(&str, MatchOp, &str); 13] = [
        ("__name__", Equal, "llm_traces_span_metrics_calls_total"),
        ("__name__", Equal, "llm_traces_span_metrics_tokens_total"),
        ("__name__", Regex, ".*instance_calls.*|.*tokens.*"),
        ("service_name", Equal, "s1"),
        ("service_name", NotEqual, "s2"),
        ("service_name", Regex, "s[0-4]|s7"),
        ("service_name", Regex, "s1.*"),
        ("service_name", NotRegex, "s.|t"),
        ("route", Equal, "/3"),
        ("route", NotRegex, "/1|/2|/5"),
        ("span_name", Equal, "GET /"),
        ("exported_route", Equal, ""),
        ("region", NotEqual, "eu"),
    ];
    (0..rng.gen_range(0..3)).map(|_| *ALL.choose(rng).expect("some")).collect()
}

fn matcher((label, op, value): &(&str, MatchOp, &str)) -> Matcher {
    Matcher::new(*label, *op, *value).expect("valid")
}

fn matches(matchers: &[Matcher], group: &Group) -> bool {
    let naming = Naming::default();
    let mut labels = naming.labels(group);
    labels.set("__name__", naming.metric(&group.family, group.family.metrics()[0]));
    Matcher::all_match(matchers, &labels)
}

/// Finds groups as a query does: gets candidates from the index, and then checks their labels and
/// windows.
async fn find(
    view: &View,
    known: &[(GroupId, Group)],
    tenant: &Tenant,
    matchers: &[Matcher],
    range: TimeRange,
) -> tributary_disk::Result<Result<BTreeSet<usize>, String>> {
    let matcher_refs: Vec<_> = matchers.iter().collect();
    let found = view
        .find_groups(tenant, &GroupSelector::new(&matcher_refs, &Naming::default()), range)
        .await?;
    let found: Vec<_> = found.into_iter().filter(|(_, group)| matches(matchers, group)).collect();
    let ids: Vec<_> = found.iter().map(|(id, _)| *id).collect();
    let histories = view.group_histories(tenant, &ids, range, &Projection::default()).await?;
    let mut numbers = BTreeSet::new();
    for (group, history) in found.iter().zip(histories) {
        if history.layouts.values().any(|layout_history| !layout_history.windows.is_empty()) {
            let Some(number) =
                known.iter().position(|known| (known.0, &known.1) == (group.0, &*group.1))
            else {
                return Ok(Err(format!("group {} is unheard of", group.0)));
            };
            numbers.insert(number);
        }
    }
    Ok(Ok(numbers))
}

async fn all_exemplars(
    view: &View,
    names: &Names,
    shard: usize,
) -> tributary_disk::Result<BTreeMap<MinuteKey, Slowest>> {
    let mut exemplars = BTreeMap::new();
    for (number, tenant) in names.tenants.iter().enumerate() {
        let ids: Vec<_> = names.groups(shard, number).iter().map(|(id, _)| *id).collect();
        let result = view.exemplars(tenant, &ids, Timestamp::MIN, Timestamp::MAX).await?;
        for (group, result) in result.iter().enumerate() {
            let slowest = wire::slowest(result).into_iter();
            exemplars
                .extend(slowest.map(|(minute_ms, slowest)| ((number, group, minute_ms), slowest)));
        }
    }
    Ok(exemplars)
}

/// Extracts the values that are defined under the projection `depth`.
fn projected_values(
    histories: &[GroupHistory],
    depth: &Projection,
) -> Vec<(usize, LayoutId, i64, BTreeMap<u16, u128>)> {
    let mut values = Vec::new();
    for (number, history) in histories.iter().enumerate() {
        for (id, layout_history) in &history.layouts {
            let mut add_value = |end: i64, sum: Opening| {
                let units = if depth.bounds_ns.is_none() {
                    [(0, sum.count), (1, sum.spans)].into()
                } else {
                    sum.buckets
                };
                if units.values().any(|units| *units > 0) {
                    values.push((number, *id, end, units));
                }
            };
            add_value(i64::MIN, opening(layout_history.opening.clone()));
            for (row, end) in layout_history.windows.ends().iter().enumerate() {
                let mut sum = CounterSum::default();
                layout_history.windows.add_to(row..row + 1, &mut sum);
                add_value(end.0, opening(sum));
            }
        }
    }
    values
}

fn completeness(view: &View) -> Completeness {
    let result = view.completeness();
    let live = result.live.iter().map(|(producer, watermark)| (*producer, watermark.as_ms()));
    (result.complete_to.map(Timestamp::as_ms), live.collect())
}

fn group_answer(result: GroupHistory, names: &Names) -> Result<GroupAnswer, String> {
    let mut by_layout = BTreeMap::new();
    for (id, layout_history) in result.layouts {
        let number = names.layout_number(id, &layout_history.layout);
        let layout = number.ok_or_else(|| format!("layout {id:?} is unheard of"))?;
        let cells = |windows: &DeltaColumns| {
            windows.deltas().map(|(end, delta)| (end.0, wire::cell(&delta))).collect()
        };
        let result = GroupResult {
            opening: opening(layout_history.opening),
            windows: cells(&layout_history.windows),
            hidden: cells(&layout_history.hidden),
        };
        // A layout whose rows have no data is equivalent to an absent one.
        if result != GroupResult::default() {
            by_layout.insert(layout, result);
        }
    }
    let deleted = result.deleted.into_iter().map(|range| (range.from.as_ms(), range.to.as_ms()));
    Ok((by_layout, deleted.collect()))
}

fn opening(totals: CounterSum) -> Opening {
    let CounterSum { count, spans, sum, buckets } = totals;
    Opening {
        count,
        spans,
        sum,
        buckets: (0..).zip(buckets).filter(|(_, units)| *units > 0).collect(),
    }
}

/// Draws some of the numbers below `count`, at least one, in random order.
fn random_subset(rng: &mut StdRng, count: usize) -> Vec<usize> {
    let mut subset: Vec<_> = (0..count).collect();
    subset.shuffle(rng);
    subset.truncate(rng.gen_range(1..=count));
    subset
}

fn range(rng: &mut StdRng, plain: &Plain) -> (i64, i64) {
    if rng.gen_ratio(1, 5) {
        return (i64::MIN, i64::MAX);
    }
    let first = time(rng, plain);
    let second = time(rng, plain);
    (first.min(second), first.max(second))
}

/// Draws a time near existing data, near the boundary of a partition, day or month, or at a limit
/// of `i64`.
fn time(rng: &mut StdRng, plain: &Plain) -> i64 {
    let times = plain.cells.keys().map(|key| key.3).chain(plain.points.keys().map(|key| key.2));
    let many = plain.cells.len() + plain.points.len();
    let near = times.clone().nth(rng.gen_range(0..many.max(1))).unwrap_or_default();
    let around = *[-1, 0, 0, 1].choose(rng).expect("some");
    let turn = |every| Timestamp::from_ms(near).floor(every).as_ms();
    let (year, month) = month_of(near);
    around
        + match rng.gen_range(0..12) {
            0 => return i64::MIN,
            1 => return i64::MAX,
            2 => turn(Millis::DAY),
            3 | 4 => turn(Millis::from_hours(8)),
            5 => turn(Millis::from_hours(8)) + Millis::from_hours(8).as_ms(),
            6 => month_start(year, month),
            7 => month_start(year, month + 1),
            8 => near + rng.gen_range(-Millis::HOUR.as_ms()..Millis::HOUR.as_ms()),
            _ => near,
        }
}

impl fmt::Display for Question {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Question::Groups { tenant, groups, from, to } => {
                write!(f, "groups {groups:?} of tenant {tenant}, {} to {}", text(*from), text(*to))
            }
            Question::Series { tenant, series, from, to } => {
                write!(f, "series {series:?} of tenant {tenant}, {} to {}", text(*from), text(*to))
            }
            Question::Exemplars { tenant, groups, from, to } => {
                let range = format!("{} to {}", text(*from), text(*to));
                write!(f, "exemplars of groups {groups:?} of tenant {tenant}, {range}")
            }
            Question::Find { tenant, matchers, from, to } => {
                let matchers =
                    matchers.iter().map(|parts| matcher(parts).to_string()).collect::<Vec<_>>();
                let matchers = matchers.join(",");
                write!(f, "{{{matchers}}} of tenant {tenant}, {} to {}", text(*from), text(*to))
            }
            Question::Completeness => write!(f, "completeness"),
            Question::Everything => write!(f, "everything"),
        }
    }
}

impl Answer {
    /// Describes how two results differ.
    pub(crate) fn against(&self, result: &Answer) -> String {
        match (self, result) {
            (Answer::Everything(expected, _), Answer::Everything(result, _))
                if expected != result =>
            {
                let mut lines = differences(&expected.cells, &result.cells);
                lines.extend(differences(&expected.points, &result.points));
                lines.extend(differences(&expected.exemplars, &result.exemplars));
                lines.join("\n")
            }
            _ => format!("expected {self:?}\ntold     {result:?}"),
        }
    }
}

/// Describes the first five differences between two maps.
fn differences<K: Ord + fmt::Debug, V: PartialEq + fmt::Debug>(
    expected: &BTreeMap<K, V>,
    result: &BTreeMap<K, V>,
) -> Vec<String> {
    let keys: std::collections::BTreeSet<_> = expected.keys().chain(result.keys()).collect();
    let differ = keys.into_iter().filter(|key| expected.get(key) != result.get(key)).take(5);
    differ
        .map(|key| format!("{key:?}: expected {:?}, told {:?}", expected.get(key), result.get(key)))
        .collect()
}
