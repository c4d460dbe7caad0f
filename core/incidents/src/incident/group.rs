//! Joins the symptoms that have the same root at the same time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{Labels, PeerKind};
use tributary_time::{Millis, Timestamp};

use super::record::{Incident, IncidentState, Record};
use super::sentence::SliceNames;
use super::symptom::{Symptom, TOGETHER};
use crate::change::{ChangeKind, Impact, Phase, STEP};
use crate::subject::{Slice, Target};
use crate::text::{self, percent};

/// The time after an incident's end within which a new change with the same root cause and kind
/// reopens it, instead of starting another.
const REOPENED_WITHIN: Millis = Millis::from_mins(5);
/// The number of services that make one **widespread** incident if each is the root cause of a
/// change, and these changes began together. Fewer can be independent faults that happen to
/// coincide.
const MANY_ROOTS: usize = 10;
/// The lower number of root-cause services that suffices for a widespread incident if they serve
/// nearly all requests of their environment and region.
const SEVERAL_ROOTS: usize = 5;
const NEARLY_ALL: f64 = 0.9;
/// The lower number of root-cause services that suffices for a widespread incident in one of
/// several regions. They have to affect half of the region's requests, and must not be root causes
/// in the other regions.
const FEW_ROOTS: usize = 3;
/// The time after the start of a widespread incident within which further changes join it. The
/// change of a service with few requests may seem to begin this much later.
const SPREADING: Millis = Millis::from_mins(15);
/// The share of the largest impact of its kind that a change needs to determine its incident's
/// start and end. Smaller changes have too few requests for exact times.
const MAJOR_SHARE: f64 = 0.25;
/// The largest number of symptoms (changes with their root causes) that are stored in one
/// incident's record.
pub(crate) const MAX_KEPT_SYMPTOMS: usize = 100;
const MAX_SERVICES: usize = 1000;
const MAX_CALLS: usize = 200;
const MAX_REGIONS: usize = 200;

/// The symptoms (changes with their root causes) that make up one incident.
pub(crate) struct Group<'a> {
    /// The symptoms, each with its index in the list that was grouped, the earliest first.
    members: Vec<(usize, &'a Symptom)>,
    environment: Option<&'a str>,
    last_seen: Timestamp,
    is_widespread: bool,
    slice_names: SliceNames,
}

/// Groups symptoms into incidents. The group with the largest impact comes first.
pub(crate) fn groups(symptoms: &[Symptom], slice_names: SliceNames) -> Vec<Group<'_>> {
    let mut sorted: Vec<_> = symptoms.iter().enumerate().collect();
    sorted.sort_by_key(|(_, symptom)| symptom.change.since);
    let mut by_root = BTreeMap::<(&str, bool), Vec<Group<'_>>>::new();
    for member @ (_, symptom) in sorted {
        let root_groups = by_root.entry((symptom.root.name(), symptom.is_drift)).or_default();
        match root_groups.iter_mut().rfind(|group| group.is_continued_by(symptom)) {
            Some(group) => group.add(member),
            None => root_groups.push(Group::new(member, slice_names)),
        }
    }
    let mut joined = join_widespread(by_root.into_values().flatten().collect());
    joined.sort_by_cached_key(|group| Reverse(group.impact().weight() as u64));
    joined
}

fn join_widespread(mut groups: Vec<Group<'_>>) -> Vec<Group<'_>> {
    groups.sort_by_key(|group| Reverse(group.first().change.since));
    let mut joined = Vec::new();
    while let Some(mut first) = groups.pop() {
        let since = first.first().change.since;
        let within = |limit| move |group: &Group<'_>| group.first().change.since - since <= limit;
        let together = groups.iter().rev().take_while(|group| within(TOGETHER)(group));
        let slices = widespread_slices(together.chain([&first]));
        let is_inside = |group: &Group<'_>| {
            let overlaps =
                |own: &Slice| slices.iter().any(|slice| slice.contains(own) || own.contains(slice));
            group.symptoms().all(|symptom| !symptom.is_drift && overlaps(&symptom.subject.slice))
        };
        if is_inside(&first) {
            let later = groups.extract_if(.., |group| within(SPREADING)(group) && is_inside(group));
            for group in later {
                first.is_widespread = true;
                for member in group.members {
                    first.add(member);
                }
            }
        }
        joined.push(first);
    }
    joined
}

/// The evidence for a widespread incident in one environment and region, collected from incidents
/// that began together.
#[derive(Default)]
struct SliceSymptoms<'a> {
    /// The names of the services that are root causes.
    roots: BTreeSet<&'a str>,
    /// For each affected service, its usual share of all requests in this environment and region.
    /// Calls have the share 0.
    shares: BTreeMap<&'a Target, f64>,
    /// Whether this is a single region of a tenant that has several.
    is_region: bool,
}

/// Returns the environments and regions in which enough services are root causes of the incidents
/// in `groups` to join them into one widespread incident.
fn widespread_slices<'a: 'b, 'b>(groups: impl Iterator<Item = &'b Group<'a>>) -> Vec<Slice> {
    let mut slices = BTreeMap::<&Slice, SliceSymptoms<'_>>::new();
    for group in groups {
        for symptom in group.symptoms() {
            if !symptom.root.target.is_service() || symptom.is_drift {
                continue;
            }
            let found = slices.entry(&symptom.subject.slice).or_default();
            found.roots.insert(symptom.root.name());
            found.shares.insert(&symptom.subject.target, symptom.share_of_slice);
            found.is_region =
                group.slice_names.has_regions && symptom.subject.slice.region.is_some();
        }
    }
    let is_only_in = |slice: &Slice, root: &str| {
        slices
            .iter()
            .filter(|(other, found)| found.is_region && other.region != slice.region)
            .all(|(_, found)| !found.roots.contains(root))
    };
    let widespread = slices.iter().filter(|(slice, SliceSymptoms { roots, shares, is_region })| {
        let own = roots.iter().filter(|root| is_only_in(slice, root));
        let root_shares = shares
            .iter()
            .filter(|(target, _)| roots.contains(target.service()))
            .map(|(_, share)| share);
        roots.len() >= MANY_ROOTS
            || (roots.len() >= SEVERAL_ROOTS && root_shares.sum::<f64>() >= NEARLY_ALL)
            || (*is_region && shares.values().sum::<f64>() >= 0.5 && own.count() >= FEW_ROOTS)
    });
    widespread.map(|(slice, _)| (*slice).clone()).collect()
}

impl<'a> Group<'a> {
    pub(crate) fn indexes(&self) -> impl Iterator<Item = usize> {
        self.members.iter().map(|(at, _)| *at)
    }

    /// Whether the incident is closed for good: it has ended, and no change that is found after
    /// `time` can join it.
    pub(crate) fn is_final(&self, time: Timestamp) -> bool {
        !self.is_open() && self.last_seen + REOPENED_WITHIN + SPREADING < time
    }

    /// The indexes of the symptoms whose sentences make up the incident's text: the one with the
    /// main root cause and, if that has failures, also one about its higher latency.
    pub(crate) fn described(&self) -> Vec<usize> {
        self.described_members().map(|(at, _)| at).collect()
    }

    /// The record of the incident, without an id.
    pub(crate) fn draft(&self) -> Record {
        let mut symptoms: Vec<_> = self.symptoms().collect();
        symptoms.sort_by(|a, b| b.impact().weight().total_cmp(&a.impact().weight()));
        let described: Vec<_> = self.described_members().map(|(_, symptom)| symptom).collect();
        let main = described.first().unwrap_or(&symptoms[0]);
        let mut largest = BTreeMap::new();
        let major: Vec<_> = symptoms
            .iter()
            .filter(|symptom| {
                let weight = symptom.impact().weight();
                weight >= MAJOR_SHARE * *largest.entry(symptom.change.kind).or_insert(weight)
            })
            .collect();
        let last_seen = major.iter().map(|symptom| symptom.change.last_seen).max();
        let state = if self.is_open() {
            IncidentState::Ongoing
        } else if major.iter().any(|symptom| symptom.change.phase == Phase::Accepted) {
            IncidentState::Normal
        } else {
            IncidentState::Ended
        };
        let calls = symptoms.iter().flat_map(|symptom| &symptom.path);
        let services = symptoms.iter().map(|symptom| symptom.subject.target.service());
        let regions = symptoms.iter().filter_map(|symptom| symptom.subject.slice.region.clone());
        let mut incident = Incident {
            id: String::new(),
            service: main.root.service().into(),
            root: main.root.name().into(),
            root_kind: main.root.node_kind(),
            kind: main.root.kind,
            is_drift: main.is_drift,
            is_widespread: self.is_widespread,
            state,
            since: major.iter().map(|symptom| symptom.change.since).min().unwrap_or_default(),
            until: if state == IncidentState::Ongoing { None } else { last_seen },
            found_at: symptoms.iter().map(|symptom| symptom.found_at).min().unwrap_or_default(),
            environment: self.environment.map(Into::into),
            regions: distinct(regions, MAX_REGIONS),
            services: distinct(
                [main.root.service()].into_iter().chain(services).map(Into::into),
                MAX_SERVICES,
            ),
            calls: distinct(calls.cloned(), MAX_CALLS),
            impact: self.impact(),
            text: String::new(),
            revisions: Vec::new(),
        };
        if self.is_widespread {
            incident.root_kind = PeerKind::Service;
            incident.root = match incident.regions.iter().collect::<Vec<_>>()[..] {
                [region] if self.slice_names.has_regions && !region.is_empty() => region.clone(),
                _ => "many services".into(),
            };
        }
        incident.text = self.text(&incident, &described);
        // The symptoms that describe the incident have to be among the kept ones.
        symptoms
            .sort_by_key(|symptom| !described.iter().any(|other| std::ptr::eq(*other, *symptom)));
        let kept = symptoms.into_iter().take(MAX_KEPT_SYMPTOMS);
        let symptoms =
            kept.map(|symptom| Symptom { description: None, ..symptom.clone() }).collect();
        Record { incident, symptoms, alert_labels: Labels::default() }
    }

    fn new(member: (usize, &'a Symptom), slice_names: SliceNames) -> Self {
        let mut group = Group {
            members: Vec::new(),
            environment: None,
            last_seen: Timestamp::EPOCH,
            is_widespread: false,
            slice_names,
        };
        group.add(member);
        group
    }

    fn add(&mut self, member @ (_, symptom): (usize, &'a Symptom)) {
        self.members.push(member);
        self.environment = self.environment.or(symptom.subject.slice.environment.as_deref());
        self.last_seen = self.last_seen.max(symptom.change.last_seen);
    }

    fn first(&self) -> &'a Symptom {
        self.members[0].1
    }

    fn symptoms(&self) -> impl Iterator<Item = &'a Symptom> + Clone {
        self.members.iter().map(|(_, symptom)| *symptom)
    }

    fn is_open(&self) -> bool {
        self.symptoms().any(|symptom| symptom.change.is_open())
    }

    /// Whether a symptom with the same root cause belongs to this incident, judged by its
    /// environment and its times. A service that stops after it was slow has a second incident,
    /// with its own start.
    fn is_continued_by(&self, symptom: &Symptom) -> bool {
        let since = symptom.change.since;
        let overlaps = since + STEP < self.last_seen || symptom.change.last_seen <= self.last_seen;
        let is_repeated = || {
            since <= self.last_seen + REOPENED_WITHIN
                && self.symptoms().any(|other| other.root.kind == symptom.root.kind)
        };
        let environments = self.environment.zip(symptom.subject.slice.environment.as_deref());
        environments.is_none_or(|(own, other)| own == other)
            && (overlaps || self.first().began_with(symptom) || is_repeated())
    }

    fn described_members(&self) -> impl Iterator<Item = (usize, &'a Symptom)> {
        let mut members = self.members.clone();
        members.retain(|(_, symptom)| !symptom.sentence.is_empty());
        let since = self.first().change.since;
        members.sort_by_cached_key(|(_, symptom)| {
            let rank = (!self.is_widespread).then(|| symptom.root.rank());
            let is_later = symptom.change.since > since + TOGETHER;
            let is_indirect = symptom.subject.target != symptom.root.target;
            (rank, is_later, is_indirect, Reverse(symptom.impact().weight() as u64))
        });
        let first = members.first().copied();
        let failing =
            first.map(|(_, first)| &first.root).filter(|root| root.kind == ChangeKind::Failures);
        let slow = members.into_iter().find(|(_, Symptom { root, .. })| {
            failing.is_some_and(|failing| failing.target == root.target)
                && root.kind == ChangeKind::Slow
        });
        first.into_iter().chain(slow)
    }

    /// The incident's impact on each service and on each pair of caller and callee. A region also
    /// counts in its environment and in the sum of all environments. So the impacts are added up
    /// for each of these three levels, and the largest sum is taken.
    fn impacts(&self) -> BTreeMap<&'a Target, Impact> {
        let mut sums = BTreeMap::<&Target, [Impact; 3]>::new();
        for symptom in self.symptoms() {
            let Slice { environment, region } = &symptom.subject.slice;
            let kind = usize::from(environment.is_some()) + usize::from(region.is_some());
            let sum = &mut sums.entry(&symptom.subject.target).or_default()[kind];
            *sum = sum.combine(symptom.impact(), |sum, more| sum + more);
        }
        let largest = |[a, b, c]: [Impact; 3]| a.combine(b, f64::max).combine(c, f64::max);
        sums.into_iter().map(|(target, sums)| (target, largest(sums))).collect()
    }

    /// The impact of the incident: that on all calls to its root cause together, or on the service
    /// that is hit hardest, whichever is larger. So a failure that passes through several services
    /// counts once.
    fn impact(&self) -> Impact {
        let root = self.first().root.name();
        let mut at_root = Impact::default();
        let mut largest = Impact::default();
        for (target, impact) in self.impacts() {
            let is_at_root = match target {
                Target::Service(_) => self.is_widespread,
                Target::Calls { callee, .. } => !self.is_widespread && callee.name == root,
            };
            if is_at_root {
                at_root = at_root.combine(impact, |sum, more| sum + more);
            }
            largest = largest.combine(impact, f64::max);
        }
        at_root.combine(largest, f64::max).map(f64::round)
    }

    fn text(&self, incident: &Incident, described: &[&Symptom]) -> String {
        let Incident { service, root, regions, services, since, .. } = incident;
        let mut sentences: Vec<_> =
            described.iter().map(|symptom| symptom.sentence.clone()).collect();
        let mut text = format!("{service}: ");
        if self.is_widespread {
            let what = match incident.kind {
                ChangeKind::Failures => "began to fail",
                ChangeKind::Slow => "got slower",
                ChangeKind::Traffic => "lost most of their requests",
                ChangeKind::Stopped => "stopped serving requests",
            };
            let place = if regions.contains(root) { format!("{root}: ") } else { String::new() };
            let at = text::time_of_day(*since);
            text = format!(
                "{place}{} services {what} at {at}. The largest change is in {text}",
                services.len()
            );
        } else {
            sentences.extend(
                [ChangeKind::Failures, ChangeKind::Slow].map(|kind| self.spread(incident, kind)),
            );
            sentences.extend(
                self.symptoms()
                    .map(|symptom| symptom.retries.clone())
                    .find(|text| !text.is_empty()),
            );
            let named = described.first().and_then(|symptom| symptom.subject.slice.region.as_ref());
            let others =
                regions.iter().filter(|region| Some(*region) != named && !region.is_empty());
            let others: Vec<_> = others.map(String::as_str).collect();
            if self.slice_names.has_regions && named.is_some() && !others.is_empty() {
                sentences.push(format!("It also affects {}.", text::list(&others, "regions")));
            }
        }
        if incident.state == IncidentState::Normal {
            sentences.push("It has lasted for 24 hours, and counts as normal from then on.".into());
        }
        sentences.retain(|sentence| !sentence.is_empty());
        text + &sentences.join(" ")
    }

    /// Writes the sentence that says how much of the added latency or failures of other services
    /// the root cause accounts for. It is empty if no other service has this kind of change.
    fn spread(&self, incident: &Incident, kind: ChangeKind) -> String {
        let mut others: Vec<_> = self.symptoms().filter(|symptom| {
            let is_other =
                matches!(&symptom.subject.target, Target::Service(name) if *name != incident.root);
            is_other && symptom.change.kind == kind && !symptom.sentence.is_empty()
        }).collect();
        let is_first = |symptom: &&Symptom| symptom.subject.target.service() == incident.service;
        if !others.iter().all(is_first) {
            others.retain(|symptom| !is_first(symptom));
        }
        let part: f64 = others.iter().map(|symptom| symptom.impact().weight()).sum();
        let whole: f64 = others.iter().map(|symptom| symptom.change.impact().weight()).sum();
        if whole == 0.0 {
            return String::new();
        }
        let names: BTreeSet<_> =
            others.iter().map(|symptom| symptom.subject.target.service()).collect();
        let names = text::list(&names.into_iter().collect::<Vec<_>>(), "services");
        let what = if kind == ChangeKind::Slow { "latency" } else { "failures" };
        format!("It accounts for {} of the added {what} of {names}.", percent(part / whole))
    }
}

/// Collects the first `limit` distinct items.
fn distinct<T: Ord>(items: impl Iterator<Item = T>, limit: usize) -> BTreeSet<T> {
    let mut found = BTreeSet::new();
    for item in items {
        if found.len() == limit {
            break;
        }
        found.insert(item);
    }
    found
}
