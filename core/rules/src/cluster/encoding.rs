//! Converts the stored values to and from the messages of `proto/documents.proto`.
//!
//! The conversions name every field, so that a new one does not compile until it is stored.

use tributary_incidents::{Progress, Record};
use tributary_model::Labels;
use tributary_proto::ShardId;
use tributary_reader::LateCursor;
use tributary_time::{Millis, Timestamp};

use super::backfill::{Backfill, LateInputs, Outages, RuleFilter};
use super::document::Document;
use super::handovers::{Handover, Handovers};
use super::remote_write_target::{LatePart, LateProgress, TargetPosition};
use super::versions::RuleVersions;
use crate::evaluation::{Alert, AlertPhase, Gap, GroupState, RuleState};
use crate::slo::Thresholds;

#[allow(unreachable_pub, reason = "the code is generated")]
pub(crate) mod proto {
    include!(concat!(env!("OUT_DIR"), "/tributary.rules.v1.rs"));
}

/// A message that the code uses as it is stored.
trait PlainMessage: prost::Message + Default + Clone {}

impl PlainMessage for proto::CoreReport {}
impl PlainMessage for proto::Import {}
impl PlainMessage for proto::Pause {}
impl PlainMessage for proto::StoredFile {}

impl<M: PlainMessage> Document for M {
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
        let thresholds = self.iter().map(|(service, within)| (service.clone(), within.as_ms()));
        proto::Thresholds { within_ms_by_service: thresholds.collect() }
    }

    fn from_message(message: Self::Message) -> Self {
        let thresholds = message.within_ms_by_service.into_iter();
        thresholds.map(|(service, within_ms)| (service, Millis::from_ms(within_ms))).collect()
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
            evaluated_ms: self.evaluated_at.map(Timestamp::as_ms),
            seconds: self.seconds,
            gaps: self.gaps.iter().map(write_gap).collect(),
            rules: self.rules.iter().map(|(id, rule)| (*id, write_rule(rule))).collect(),
            lacks_shards_since_ms: self.lacks_shards_since.map(Timestamp::as_ms),
        }
    }

    fn from_message(message: Self::Message) -> Self {
        GroupState {
            evaluated_at: message.evaluated_ms.map(Timestamp::from_ms),
            seconds: message.seconds,
            gaps: message.gaps.into_iter().map(read_gap).collect(),
            rules: message.rules.into_iter().map(|(id, rule)| (id, read_rule(rule))).collect(),
            lacks_shards_since: message.lacks_shards_since_ms.map(Timestamp::from_ms),
        }
    }
}

impl Document for Backfill {
    type Message = proto::Backfill;

    fn to_message(&self) -> Self::Message {
        let RuleFilter { file, group, rule } = self.filter.clone();
        proto::Backfill {
            filter: Some(proto::RuleFilter { file, group, rule }),
            from_ms: self.from.as_ms(),
            to_ms: self.to.as_ms(),
            ordered_ms: self.ordered_at.as_ms(),
            permille: self.permille,
            is_finished: self.is_finished,
            errors: self.errors.clone(),
            done: self.done.iter().copied().collect(),
            position: self
                .position
                .map(|(rule, next)| proto::BackfillPosition { rule, next_ms: next.as_ms() }),
            outages: (!self.outages.is_empty()).then(|| self.outages.to_message()),
            late_inputs: self.late_inputs.map(|inputs| proto::LateInputs {
                has_spans: inputs.has_spans,
                samples_delay_ms: inputs.samples_delay.as_ms(),
                notifies_from_ms: inputs.notifies_from.map(Timestamp::as_ms),
            }),
            unsent_until_ms: self.unsent.iter().map(|(key, until)| (*key, until.as_ms())).collect(),
            late_cursor: self.late_cursor.as_ref().map(LateCursor::to_message),
        }
    }

    fn from_message(message: Self::Message) -> Self {
        let proto::RuleFilter { file, group, rule } = message.filter.unwrap_or_default();
        Backfill {
            filter: RuleFilter { file, group, rule },
            from: Timestamp::from_ms(message.from_ms),
            to: Timestamp::from_ms(message.to_ms),
            ordered_at: Timestamp::from_ms(message.ordered_ms),
            permille: message.permille,
            is_finished: message.is_finished,
            errors: message.errors,
            done: message.done.into_iter().collect(),
            position: message
                .position
                .map(|position| (position.rule, Timestamp::from_ms(position.next_ms))),
            outages: message.outages.map(Outages::from_message).unwrap_or_default(),
            late_inputs: message.late_inputs.map(|inputs| LateInputs {
                has_spans: inputs.has_spans,
                samples_delay: Millis::from_ms(inputs.samples_delay_ms),
                notifies_from: inputs.notifies_from_ms.map(Timestamp::from_ms),
            }),
            unsent: (message.unsent_until_ms.into_iter())
                .map(|(key, ms)| (key, Timestamp::from_ms(ms)))
                .collect(),
            late_cursor: message.late_cursor.map(LateCursor::from_message),
        }
    }
}

impl Document for LateCursor {
    type Message = proto::LateCursor;

    fn to_message(&self) -> Self::Message {
        let revisions = self.iter().map(|(shard, revision)| (shard.0.into(), revision.as_ms()));
        proto::LateCursor { revision_ms_by_shard: revisions.collect() }
    }

    fn from_message(message: Self::Message) -> Self {
        let revisions = message.revision_ms_by_shard.into_iter();
        revisions.map(|(shard, ms)| (ShardId(shard as u16), Timestamp::from_ms(ms))).collect()
    }
}

impl Document for RuleVersions {
    type Message = proto::RuleVersions;

    fn to_message(&self) -> Self::Message {
        let mut versions = Vec::new();
        for (&rule, timeline) in &self.by_rule {
            versions.extend(timeline.iter().map(|(from, definition)| proto::RuleVersion {
                rule,
                from_ms: from.as_ms(),
                definition: definition.as_deref().map(String::from),
            }));
        }
        let dropped_before_ms = self.dropped_before.map(Timestamp::as_ms);
        proto::RuleVersions { versions, dropped_before_ms }
    }

    fn from_message(message: Self::Message) -> Self {
        let dropped_before = message.dropped_before_ms.map(Timestamp::from_ms);
        let mut versions = RuleVersions { by_rule: Default::default(), dropped_before };
        for proto::RuleVersion { rule, from_ms, definition } in message.versions {
            let timeline = versions.by_rule.entry(rule).or_default();
            timeline.insert(Timestamp::from_ms(from_ms), definition.map(Into::into));
        }
        versions
    }
}

impl Document for Outages {
    type Message = proto::Outages;

    fn to_message(&self) -> Self::Message {
        let outages = self.iter().map(|(edge, from)| (edge.to_string(), from.as_ms()));
        proto::Outages { from_ms_by_edge: outages.collect() }
    }

    fn from_message(message: Self::Message) -> Self {
        let outages = message.from_ms_by_edge.into_iter();
        outages
            .filter_map(|(edge, from_ms)| Some((edge.parse().ok()?, Timestamp::from_ms(from_ms))))
            .collect()
    }
}

impl Document for Handovers {
    type Message = proto::Handovers;

    fn to_message(&self) -> Self::Message {
        let by_edge = self.iter().map(|(edge, Handover { watermark, replaced_at, services })| {
            let services = services.iter().map(|(name, since)| (name.clone(), since.as_ms()));
            let handover = proto::Handover {
                watermark_ms: watermark.as_ms(),
                replaced_ms: replaced_at.map(Timestamp::as_ms),
                since_ms_by_service: services.collect(),
            };
            (edge.to_string(), handover)
        });
        proto::Handovers { by_edge: by_edge.collect() }
    }

    fn from_message(message: Self::Message) -> Self {
        let by_edge = message.by_edge.into_iter().filter_map(|(edge, handover)| {
            let proto::Handover { watermark_ms, replaced_ms, since_ms_by_service } = handover;
            let services = since_ms_by_service.into_iter();
            let handover = Handover {
                watermark: Timestamp::from_ms(watermark_ms),
                replaced_at: replaced_ms.map(Timestamp::from_ms),
                services: services.map(|(name, ms)| (name, Timestamp::from_ms(ms))).collect(),
            };
            Some((edge.parse().ok()?, handover))
        });
        by_edge.collect()
    }
}

impl Document for TargetPosition {
    type Message = proto::TargetPosition;

    fn to_message(&self) -> Self::Message {
        let chunk = self.chunk.as_ref().map(|(end, last_series)| proto::Chunk {
            end_ms: end.as_ms(),
            last_series: last_series.as_ref().map(write_labels),
        });
        proto::TargetPosition {
            sent_ms: self.sent_until.as_ms(),
            chunk,
            settled_ms: self.settled_until.as_ms(),
            abandoned_ms: self.abandoned_until.as_ms(),
            late: self.late.as_ref().map(write_late_progress),
        }
    }

    fn from_message(message: Self::Message) -> Self {
        TargetPosition {
            sent_until: Timestamp::from_ms(message.sent_ms),
            chunk: message.chunk.map(|chunk| {
                (Timestamp::from_ms(chunk.end_ms), chunk.last_series.map(read_labels))
            }),
            settled_until: Timestamp::from_ms(message.settled_ms),
            abandoned_until: Timestamp::from_ms(message.abandoned_ms),
            late: message.late.map(read_late_progress),
        }
    }
}

fn write_late_progress(late: &LateProgress) -> proto::LateProgress {
    let parts = late.parts.iter().map(|part| proto::LatePart {
        are_results: part.are_results,
        after_ms: part.after.as_ms(),
        until_ms: part.until.as_ms(),
        edge: part.edge.map(|edge| edge.to_string()),
    });
    proto::LateProgress { cursor: Some(late.cursor.to_message()), parts: parts.collect() }
}

fn read_late_progress(late: proto::LateProgress) -> LateProgress {
    let parts = late.parts.into_iter().map(|part| LatePart {
        are_results: part.are_results,
        after: Timestamp::from_ms(part.after_ms),
        until: Timestamp::from_ms(part.until_ms),
        edge: part.edge.and_then(|edge| edge.parse().ok()),
    });
    let cursor = late.cursor.map(LateCursor::from_message).unwrap_or_default();
    LateProgress { cursor, parts: parts.collect() }
}

fn write_gap(gap: &Gap) -> proto::Gap {
    proto::Gap {
        from_ms: gap.from.as_ms(),
        to_ms: gap.to.as_ms(),
        reason: gap.reason.clone(),
        data_ms: gap.data_at.map(Timestamp::as_ms),
    }
}

fn read_gap(gap: proto::Gap) -> Gap {
    Gap {
        from: Timestamp::from_ms(gap.from_ms),
        to: Timestamp::from_ms(gap.to_ms),
        reason: gap.reason,
        data_at: gap.data_ms.map(Timestamp::from_ms),
    }
}

fn write_rule(rule: &RuleState) -> proto::RuleState {
    proto::RuleState {
        alerts: rule.alerts.iter().map(write_alert).collect(),
        error: rule.error.clone(),
        warnings: rule.warnings.clone(),
        results: rule.results,
        late_edges: rule.late_edges.clone(),
        seconds: rule.seconds,
        first_evaluated_ms: rule.first_evaluated_at.map(Timestamp::as_ms),
    }
}

fn read_rule(rule: proto::RuleState) -> RuleState {
    RuleState {
        alerts: rule.alerts.into_iter().map(read_alert).collect(),
        error: rule.error,
        warnings: rule.warnings,
        results: rule.results,
        late_edges: rule.late_edges,
        seconds: rule.seconds,
        first_evaluated_at: rule.first_evaluated_ms.map(Timestamp::from_ms),
    }
}

fn write_alert(alert: &Alert) -> proto::Alert {
    let (fired_at, resolved_at) = match alert.phase {
        AlertPhase::Pending => (None, None),
        AlertPhase::Firing { fired_at } => (Some(fired_at), None),
        AlertPhase::Resolved { fired_at, resolved_at } => (Some(fired_at), Some(resolved_at)),
    };
    proto::Alert {
        labels: Some(write_labels(&alert.labels)),
        annotations: Some(write_labels(&alert.annotations)),
        value_bits: alert.value_bits,
        active_ms: alert.active_at.as_ms(),
        fired_ms: fired_at.map(Timestamp::as_ms),
        resolved_ms: resolved_at.map(Timestamp::as_ms),
        keep_firing_since_ms: alert.keep_firing_since.map(Timestamp::as_ms),
        last_found_ms: alert.last_found_at.map(Timestamp::as_ms),
    }
}

fn read_alert(alert: proto::Alert) -> Alert {
    let fired_at = alert.fired_ms.map(Timestamp::from_ms);
    let resolved_at = alert.resolved_ms.map(Timestamp::from_ms);
    let phase = match (fired_at, resolved_at) {
        (None, _) => AlertPhase::Pending,
        (Some(fired_at), None) => AlertPhase::Firing { fired_at },
        (Some(fired_at), Some(resolved_at)) => AlertPhase::Resolved { fired_at, resolved_at },
    };
    Alert {
        labels: alert.labels.map(read_labels).unwrap_or_default(),
        annotations: alert.annotations.map(read_labels).unwrap_or_default(),
        value_bits: alert.value_bits,
        phase,
        active_at: Timestamp::from_ms(alert.active_ms),
        keep_firing_since: alert.keep_firing_since_ms.map(Timestamp::from_ms),
        last_found_at: alert.last_found_ms.map(Timestamp::from_ms),
        unheld_end: None,
        // A new evaluator sends all alerts again.
        sent_at: None,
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
