//! Converts the stored values to and from the messages of `proto/documents.proto`.
//!
//! The conversions name every field, so that a new one does not compile until it is stored.

use tributary_incidents::{Progress, Record};
use tributary_model::Labels;

use super::backfill::{Backfill, Outages, RuleFilter};
use super::document::Document;
use super::remote_write_target::TargetPosition;
use crate::evaluation::{Alert, AlertPhase, Gap, GroupState, RuleState};
use crate::slo::Thresholds;

#[allow(unreachable_pub, reason = "the code is generated")]
pub(crate) mod proto {
    include!(concat!(env!("OUT_DIR"), "/tributary.rules.v1.rs"));
}

impl Document for proto::StoredFile {
    type Message = Self;

    fn to_message(&self) -> Self {
        self.clone()
    }

    fn from_message(message: Self) -> Self {
        message
    }
}

impl Document for Thresholds {
    type Message = proto::Thresholds;

    fn to_message(&self) -> Self::Message {
        proto::Thresholds { within_ms_by_service: self.clone() }
    }

    fn from_message(message: Self::Message) -> Self {
        message.within_ms_by_service
    }
}

impl Document for Record {
    type Message = tributary_incidents::proto::Record;

    fn to_message(&self) -> Self::Message {
        self.to_message()
    }

    fn from_message(message: Self::Message) -> Self {
        Record::from_message(message)
    }
}

impl Document for Progress {
    type Message = tributary_incidents::proto::Progress;

    fn to_message(&self) -> Self::Message {
        self.to_message()
    }

    fn from_message(message: Self::Message) -> Self {
        Progress::from_message(message)
    }
}

impl Document for GroupState {
    type Message = proto::GroupState;

    fn to_message(&self) -> Self::Message {
        proto::GroupState {
            evaluated_ms: self.evaluated_ms,
            seconds: self.seconds,
            gaps: self.gaps.iter().map(write_gap).collect(),
            rules: self.rules.iter().map(|(id, rule)| (*id, write_rule(rule))).collect(),
            lacks_shards_since_ms: self.lacks_shards_since_ms,
        }
    }

    fn from_message(message: Self::Message) -> Self {
        GroupState {
            evaluated_ms: message.evaluated_ms,
            seconds: message.seconds,
            gaps: message.gaps.into_iter().map(read_gap).collect(),
            rules: message.rules.into_iter().map(|(id, rule)| (id, read_rule(rule))).collect(),
            lacks_shards_since_ms: message.lacks_shards_since_ms,
        }
    }
}

impl Document for Backfill {
    type Message = proto::Backfill;

    fn to_message(&self) -> Self::Message {
        let RuleFilter { file, group, rule } = self.filter.clone();
        proto::Backfill {
            filter: Some(proto::RuleFilter { file, group, rule }),
            from_ms: self.from_ms,
            to_ms: self.to_ms,
            ordered_ms: self.ordered_ms,
            permille: self.permille,
            is_finished: self.is_finished,
            errors: self.errors.clone(),
            done: self.done.iter().copied().collect(),
            position: self
                .position
                .map(|(rule, next_ms)| proto::BackfillPosition { rule, next_ms }),
            outages: self.heals().then(|| self.outages.to_message()),
        }
    }

    fn from_message(message: Self::Message) -> Self {
        let proto::RuleFilter { file, group, rule } = message.filter.unwrap_or_default();
        Backfill {
            filter: RuleFilter { file, group, rule },
            from_ms: message.from_ms,
            to_ms: message.to_ms,
            ordered_ms: message.ordered_ms,
            permille: message.permille,
            is_finished: message.is_finished,
            errors: message.errors,
            done: message.done.into_iter().collect(),
            position: message.position.map(|position| (position.rule, position.next_ms)),
            outages: message.outages.map(Outages::from_message).unwrap_or_default(),
        }
    }
}

impl Document for Outages {
    type Message = proto::Outages;

    fn to_message(&self) -> Self::Message {
        let outages = self.iter().map(|(edge, from_ms)| (edge.to_string(), *from_ms));
        proto::Outages { from_ms_by_edge: outages.collect() }
    }

    fn from_message(message: Self::Message) -> Self {
        let outages = message.from_ms_by_edge.into_iter();
        outages.filter_map(|(edge, from_ms)| Some((edge.parse().ok()?, from_ms))).collect()
    }
}

impl Document for TargetPosition {
    type Message = proto::TargetPosition;

    fn to_message(&self) -> Self::Message {
        let chunk = self.chunk.as_ref().map(|(end_ms, last_series)| proto::Chunk {
            end_ms: *end_ms,
            last_series: last_series.as_ref().map(write_labels),
        });
        proto::TargetPosition {
            sent_ms: self.sent_ms,
            chunk,
            settled_ms: self.settled_ms,
            abandoned_ms: self.abandoned_ms,
        }
    }

    fn from_message(message: Self::Message) -> Self {
        TargetPosition {
            sent_ms: message.sent_ms,
            chunk: message.chunk.map(|chunk| (chunk.end_ms, chunk.last_series.map(read_labels))),
            settled_ms: message.settled_ms,
            abandoned_ms: message.abandoned_ms,
        }
    }
}

fn write_gap(gap: &Gap) -> proto::Gap {
    proto::Gap { from_ms: gap.from_ms, to_ms: gap.to_ms, reason: gap.reason.clone() }
}

fn read_gap(gap: proto::Gap) -> Gap {
    Gap { from_ms: gap.from_ms, to_ms: gap.to_ms, reason: gap.reason }
}

fn write_rule(rule: &RuleState) -> proto::RuleState {
    proto::RuleState {
        alerts: rule.alerts.iter().map(write_alert).collect(),
        error: rule.error.clone(),
        late_edges: rule.late_edges.clone(),
        seconds: rule.seconds,
        first_evaluated_ms: rule.first_evaluated_ms,
    }
}

fn read_rule(rule: proto::RuleState) -> RuleState {
    RuleState {
        alerts: rule.alerts.into_iter().map(read_alert).collect(),
        error: rule.error,
        late_edges: rule.late_edges,
        seconds: rule.seconds,
        first_evaluated_ms: rule.first_evaluated_ms,
    }
}

fn write_alert(alert: &Alert) -> proto::Alert {
    let (fired_ms, resolved_ms) = match alert.phase {
        AlertPhase::Pending => (None, None),
        AlertPhase::Firing { fired_ms } => (Some(fired_ms), None),
        AlertPhase::Resolved { fired_ms, resolved_ms } => (Some(fired_ms), Some(resolved_ms)),
    };
    proto::Alert {
        labels: Some(write_labels(&alert.labels)),
        annotations: Some(write_labels(&alert.annotations)),
        value_bits: alert.value_bits,
        active_ms: alert.active_ms,
        fired_ms,
        resolved_ms,
        keep_firing_since_ms: alert.keep_firing_since_ms,
    }
}

fn read_alert(alert: proto::Alert) -> Alert {
    let phase = match (alert.fired_ms, alert.resolved_ms) {
        (None, _) => AlertPhase::Pending,
        (Some(fired_ms), None) => AlertPhase::Firing { fired_ms },
        (Some(fired_ms), Some(resolved_ms)) => AlertPhase::Resolved { fired_ms, resolved_ms },
    };
    Alert {
        labels: alert.labels.map(read_labels).unwrap_or_default(),
        annotations: alert.annotations.map(read_labels).unwrap_or_default(),
        value_bits: alert.value_bits,
        phase,
        active_ms: alert.active_ms,
        keep_firing_since_ms: alert.keep_firing_since_ms,
        // A new evaluator sends all alerts again.
        sent_ms: None,
    }
}

fn write_labels(labels: &Labels) -> proto::Labels {
    let labels = labels
        .iter()
        .map(|(name, value)| proto::Label { name: name.into(), value: value.into() })
        .collect();
    proto::Labels { labels }
}

fn read_labels(message: proto::Labels) -> Labels {
    Labels::from_pairs(message.labels.into_iter().map(|label| (label.name, label.value)))
}

#[cfg(test)]
#[path = "encoding_test.rs"]
mod tests;
