//! Converts records and the progress to and from the messages of `proto/incidents.proto`.

use std::array;

use tributary_model::{Labels, PeerKind};
use tributary_reader::Node;
use tributary_time::Timestamp;

use super::progress::Progress;
use crate::change::{Change, ChangeKind, Impact, Phase};
use crate::detection::Gap;
use crate::incident::{Incident, IncidentState, Record, Revision, Root, Symptom};
use crate::subject::{Slice, Subject, Target};
use crate::totals::{Compared, Totals};

/// The generated messages.
pub mod proto {
    include!(concat!(env!("OUT_DIR"), "/tributary.incidents.v1.rs"));
}

/// The kinds of changes, indexed by their numbers in the protobuf messages.
const KINDS: [ChangeKind; 4] =
    [ChangeKind::Failures, ChangeKind::Slow, ChangeKind::Traffic, ChangeKind::Stopped];
const STATES: [IncidentState; 4] =
    [IncidentState::Ongoing, IncidentState::Ended, IncidentState::Normal, IncidentState::Withdrawn];
const PHASES: [Phase; 3] = [Phase::Open, Phase::Ended, Phase::Accepted];

impl Record {
    pub fn to_message(&self) -> proto::Record {
        let incident = self.incident.clone();
        proto::Record {
            id: incident.id,
            service: incident.service,
            root: Some(write_node(&incident.root, incident.root_kind)),
            kind: number(&KINDS, incident.kind),
            is_drift: incident.is_drift,
            is_widespread: incident.is_widespread,
            state: number(&STATES, incident.state),
            since_ms: incident.since.as_ms(),
            until_ms: incident.until.map(Timestamp::as_ms),
            found_ms: incident.found_at.as_ms(),
            environment: incident.environment,
            regions: incident.regions.into_iter().collect(),
            services: incident.services.into_iter().collect(),
            calls: incident.calls.into_iter().map(write_call).collect(),
            failed_requests: incident.impact.failed_requests,
            added_seconds: incident.impact.added_seconds,
            missing_requests: incident.impact.missing_requests,
            text: incident.text,
            revisions: incident.revisions.into_iter().map(write_revision).collect(),
            alert_labels: self
                .alert_labels
                .iter()
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
            symptoms: self.symptoms.iter().map(write_symptom).collect(),
        }
    }

    pub fn from_message(message: proto::Record) -> Self {
        let proto::Record { failed_requests, added_seconds, missing_requests, is_drift, .. } =
            message;
        let root = read_node(message.root.unwrap_or_default());
        let incident = Incident {
            id: message.id,
            service: message.service,
            root: root.name,
            root_kind: root.kind,
            kind: value(&KINDS, message.kind),
            is_drift,
            is_widespread: message.is_widespread,
            state: value(&STATES, message.state),
            since: Timestamp::from_ms(message.since_ms),
            until: message.until_ms.map(Timestamp::from_ms),
            found_at: Timestamp::from_ms(message.found_ms),
            environment: message.environment,
            regions: message.regions.into_iter().collect(),
            services: message.services.into_iter().collect(),
            calls: message.calls.into_iter().map(read_call).collect(),
            impact: Impact { failed_requests, added_seconds, missing_requests },
            text: message.text,
            revisions: message.revisions.into_iter().map(read_revision).collect(),
        };
        let symptoms = message
            .symptoms
            .into_iter()
            .map(|symptom| Symptom { is_drift, ..read_symptom(symptom) })
            .collect();
        Record { incident, alert_labels: Labels::from_pairs(message.alert_labels), symptoms }
    }
}

impl Progress {
    pub fn to_message(&self) -> proto::Progress {
        let Progress {
            examined_from,
            examined_to,
            counted_to,
            requests,
            checked_at,
            pending,
            gaps,
            problem,
        } = self.clone();
        let requests = requests.into_iter().map(|(hour, count)| (hour.as_ms(), count));
        proto::Progress {
            first_ms: examined_from.as_ms(),
            examined_ms: examined_to.as_ms(),
            counted_ms: counted_to.as_ms(),
            requests_by_hour_ms: requests.collect(),
            checked_ms: checked_at.as_ms(),
            pending_hours_ms: pending.into_iter().map(Timestamp::as_ms).collect(),
            gaps: gaps.into_iter().map(write_gap).collect(),
            problem,
        }
    }

    pub fn from_message(message: proto::Progress) -> Self {
        let requests = message.requests_by_hour_ms.into_iter();
        Progress {
            examined_from: Timestamp::from_ms(message.first_ms),
            examined_to: Timestamp::from_ms(message.examined_ms),
            counted_to: Timestamp::from_ms(message.counted_ms),
            requests: requests
                .map(|(hour_ms, count)| (Timestamp::from_ms(hour_ms), count))
                .collect(),
            checked_at: Timestamp::from_ms(message.checked_ms),
            pending: message.pending_hours_ms.into_iter().map(Timestamp::from_ms).collect(),
            gaps: message.gaps.into_iter().map(read_gap).collect(),
            problem: message.problem,
        }
    }
}

fn write_revision(Revision { at, text }: Revision) -> proto::Revision {
    proto::Revision { at_ms: at.as_ms(), text }
}

fn read_revision(proto::Revision { at_ms, text }: proto::Revision) -> Revision {
    Revision { at: Timestamp::from_ms(at_ms), text }
}

fn write_gap(Gap { region, since, until, services }: Gap) -> proto::Gap {
    let services = services.into_iter().flatten().collect();
    proto::Gap { region, since_ms: since.as_ms(), until_ms: until.as_ms(), services }
}

fn read_gap(proto::Gap { region, since_ms, until_ms, services }: proto::Gap) -> Gap {
    let services = (!services.is_empty()).then(|| services.into_iter().collect());
    Gap {
        region,
        since: Timestamp::from_ms(since_ms),
        until: Timestamp::from_ms(until_ms),
        services,
    }
}

fn write_symptom(symptom: &Symptom) -> proto::Symptom {
    let Symptom { subject, change, root, .. } = symptom;
    proto::Symptom {
        environment: subject.slice.environment.clone(),
        region: subject.slice.region.clone(),
        target: Some(write_target(&subject.target)),
        kind: number(&KINDS, change.kind),
        since_ms: change.since.as_ms(),
        last_ms: change.last_seen.as_ms(),
        state: number(&PHASES, change.phase),
        now: change.totals.now.to_array().into(),
        usual: change.totals.usual.to_array().into(),
        root: Some(write_target(&root.target)),
        root_kind: number(&KINDS, root.kind),
        share: symptom.share,
        path: symptom.path.iter().cloned().map(write_call).collect(),
        share_of_slice: symptom.share_of_slice,
        found_ms: symptom.found_at.as_ms(),
        sentence: symptom.sentence.clone(),
        retries: symptom.retries.clone(),
    }
}

fn read_symptom(message: proto::Symptom) -> Symptom {
    let slice = Slice { environment: message.environment, region: message.region };
    let subject = Subject { slice, target: read_target(message.target) };
    let [now, usual] = [message.now, message.usual].map(|fields| {
        Totals::from_array(array::from_fn(|at| fields.get(at).copied().unwrap_or(0.0)))
    });
    let kind = value(&KINDS, message.kind);
    let since = Timestamp::from_ms(message.since_ms);
    let last_seen = Timestamp::from_ms(message.last_ms);
    let mut change = Change::new(kind, since, last_seen, Compared { now, usual });
    change.phase = value(&PHASES, message.state);
    let root = Root { target: read_target(message.root), kind: value(&KINDS, message.root_kind) };
    Symptom {
        share: message.share,
        path: message.path.into_iter().map(read_call).collect(),
        share_of_slice: message.share_of_slice,
        found_at: Timestamp::from_ms(message.found_ms),
        sentence: message.sentence,
        retries: message.retries,
        ..Symptom::new(subject, change, root)
    }
}

fn write_target(target: &Target) -> proto::Target {
    let node = |node: &Node| Some(write_node(&node.name, node.kind));
    match target {
        Target::Service(name) => {
            proto::Target { caller: Some(write_node(name, PeerKind::Service)), callee: None }
        }
        Target::Calls { caller, callee } => {
            proto::Target { caller: node(caller), callee: node(callee) }
        }
    }
}

fn read_target(message: Option<proto::Target>) -> Target {
    let proto::Target { caller, callee } = message.unwrap_or_default();
    let caller = read_node(caller.unwrap_or_default());
    match callee {
        Some(callee) => Target::Calls { caller, callee: read_node(callee) },
        None => Target::Service(caller.name),
    }
}

fn write_node(name: &str, kind: PeerKind) -> proto::Node {
    proto::Node { name: name.into(), kind: kind.name().into() }
}

fn read_node(proto::Node { name, kind }: proto::Node) -> Node {
    Node { name, kind: PeerKind::from_name(&kind) }
}

fn write_call([caller, callee]: [String; 2]) -> proto::Call {
    proto::Call { caller, callee }
}

fn read_call(proto::Call { caller, callee }: proto::Call) -> [String; 2] {
    [caller, callee]
}

fn number<T: PartialEq>(values: &[T], value: T) -> i32 {
    values.iter().position(|other| *other == value).expect("all values are listed") as i32
}

/// Looks up an enum value by its protobuf number. An unknown number stands for the last value.
fn value<T: Copy>(values: &[T], number: i32) -> T {
    values[(number as usize).min(values.len() - 1)]
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use prost::Message;
    use tributary_time::Millis;

    use super::*;

    fn hex(message: &impl Message) -> String {
        message
            .encode_to_vec()
            .chunks(40)
            .map(|line| line.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
            .collect::<Vec<_>>()
            .join("\n")
    }

    /// Cores keep these bytes on disk and in backups, so they may change only together with the
    /// format's number.
    #[test]
    fn a_record_and_the_progress_keep_their_bytes() {
        let at = Timestamp::from_ms;
        let node = |name: &str, kind| Node { name: name.into(), kind };
        let target = Target::Calls {
            caller: node("a", PeerKind::Service),
            callee: node("b", PeerKind::Model),
        };
        let slice = Slice { environment: Some("c".into()), region: None };
        let subject = Subject { slice, target: Target::Service("d".into()) };
        let totals = Compared {
            now: Totals::uniform(2.0, 1.0, true),
            usual: Totals::default().lasting(Millis::from_ms(3)),
        };
        let mut change = Change::new(ChangeKind::Traffic, at(4), at(5), totals);
        change.phase = Phase::Accepted;
        let symptom = Symptom {
            is_drift: true,
            path: vec![["e".into(), "f".into()]],
            share_of_slice: 0.5,
            sentence: "g".into(),
            retries: "h".into(),
            ..Symptom::new(subject, change, Root { target, kind: ChangeKind::Slow })
        };
        let incident = Incident {
            id: "i".into(),
            service: "j".into(),
            root: "k".into(),
            root_kind: PeerKind::Queue,
            kind: ChangeKind::Stopped,
            is_drift: true,
            is_widespread: true,
            state: IncidentState::Withdrawn,
            since: at(6),
            until: Some(at(7)),
            found_at: at(8),
            environment: Some(String::new()),
            regions: ["l".into()].into(),
            services: ["m".into()].into(),
            calls: [["n".into(), "o".into()]].into(),
            impact: Impact { failed_requests: 9.0, added_seconds: 10.0, missing_requests: 11.0 },
            text: "p".into(),
            revisions: vec![Revision { at: at(12), text: "q".into() }],
        };
        let alert_labels = Labels::from_pairs([("r", "s")]);
        let record = Record { incident, alert_labels, symptoms: vec![symptom] };
        assert_eq!(Record::from_message(record.to_message()), record);
        expect![[r#"
            0a016912016a1a0a0a016b1205717565756520032801300138034006480750085a0062016c6a016d
            72060a016e12016f7900000000000022408101000000000000244089010000000000002640920101
            709a0105080c120171a201060a0172120173aa01f1010a01631a0e0a0c0a01641207736572766963
            65200228043005380242480000000000000000000000000000004000000000000000400000000000
            00004000000000000000400000000000000040000000000000004000000000000000000000000000
            0000004a480000000000000840000000000000000000000000000000000000000000000000000000
            00000000000000000000000000000000000000000000000000000000000000000000000000521a0a
            0c0a0161120773657276696365120a0a016212056d6f64656c580161000000000000f03f6a060a01
            6512016671000000000000e03f7805820101678a010168"#]]
        .assert_eq(&hex(&record.to_message()));

        let progress = Progress {
            examined_from: at(9),
            examined_to: at(1),
            counted_to: at(2),
            requests: [(at(3), 4.0)].into(),
            checked_at: at(5),
            pending: [at(6)].into(),
            gaps: vec![Gap { region: "a".into(), since: at(7), until: at(8), services: None }],
            problem: "b".into(),
        };
        assert_eq!(Progress::from_message(progress.to_message()), progress);
        expect!["080110021a0b080311000000000000104020052a010632070a0161100718083a01624009"]
            .assert_eq(&hex(&progress.to_message()));
    }
}
