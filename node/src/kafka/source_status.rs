//! What librdkafka and the reader of a source report: its lag, its problems and its rebalances.

use std::sync::{Mutex, MutexGuard};

use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, ConsumerContext, Rebalance};
use rdkafka::error::KafkaError;
use rdkafka::{ClientContext, Statistics};
use tributary_proto::{Counter, Gauge, Metric};

use super::client::{LastError, explain};

#[derive(Default)]
pub(super) struct SourceStatus {
    pub(super) last_error: LastError,
    pub(super) accepted: Counter,
    pub(super) repeated: Counter,
    pub(super) rejected: Counter,
    /// It changes when partitions are assigned or taken away.
    pub(super) rebalances: Counter,
    partitions: Gauge,
    lag: Gauge,
    refusal: Mutex<Option<String>>,
}

impl SourceStatus {
    pub(super) fn problem(&self) -> Option<String> {
        let of_client = || self.last_error.get().map(|(code, _)| explain(code).1);
        self.refusal()
            .clone()
            .or_else(of_client)
            .map(|reason| format!("messages wait in Kafka: {reason}"))
    }

    /// Why the edge takes no messages now.
    pub(super) fn refusal(&self) -> MutexGuard<'_, Option<String>> {
        self.refusal.lock().expect("nothing panics while it is held")
    }

    pub(super) fn collect(&self) -> Vec<Metric> {
        let outcomes = [
            ("accepted", &self.accepted),
            ("repeated", &self.repeated),
            ("rejected", &self.rejected),
        ];
        let messages = outcomes.map(|(outcome, count)| {
            count.labelled(
                "tributary_source_messages_total",
                "Messages that were read from Kafka.",
                &[("outcome", outcome)],
            )
        });
        let is_up = Gauge::default();
        is_up.set(self.problem().is_none().into());
        let gauges = [
            is_up.metric("tributary_source_up", "Whether a source can be read."),
            self.partitions
                .metric("tributary_source_partitions", "Partitions that this node reads."),
            self.lag
                .metric("tributary_source_lag_messages", "Messages that wait in these partitions."),
        ];
        [messages, gauges].concat()
    }
}

impl ClientContext for SourceStatus {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        self.last_error.log(level, facility, message);
    }

    fn error(&self, error: KafkaError, detail: &str) {
        self.last_error.error(error, detail);
    }

    fn stats(&self, statistics: Statistics) {
        let partitions = statistics.topics.values().flat_map(|topic| topic.partitions.values());
        let read = partitions.filter(|partition| partition.desired);
        self.lag.set(read.map(|partition| partition.consumer_lag.max(0) as u64).sum());
    }
}

impl ConsumerContext for SourceStatus {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        self.rebalances.add(1);
        if matches!(rebalance, Rebalance::Assign(all) if all.count() > 0) {
            self.last_error.clear();
        }
        self.partitions.set(if let Rebalance::Assign(all) = rebalance {
            all.count() as u64
        } else {
            0
        });
    }
}
