//! The metrics of a Kafka source.

use tributary_runtime::metrics;

metrics! {
    #[derive(Default)]
    pub(crate) struct SourceMetrics ["source"] {
        /// Messages that were accepted, that the journal had already, or that were skipped as
        /// malformed or too large.
        Counter "tributary_source_messages_total" by "outcome" {
            pub(crate) accepted = "accepted",
            pub(crate) duplicate = "duplicate",
            pub(crate) rejected = "rejected",
        };
        /// Times that Kafka no longer had the next offset of a partition, usually because retention
        /// had deleted unread messages.
        Counter "tributary_source_offset_resets_total" => pub(crate) offset_resets;
        /// Kafka clients that were replaced by new ones, because they did not work.
        Counter "tributary_source_client_restarts_total" => pub(crate) client_restarts;
        /// 0 while Kafka reports an error, the client lacks its group or a broker, or the node takes
        /// no messages. Otherwise 1.
        Gauge "tributary_source_up" => pub(crate) is_up;
        /// Partitions that this node reads.
        Gauge "tributary_source_partitions" => pub(crate) partitions;
        /// Messages after the committed offsets of the partitions that this node reads.
        /// In the Collector: `otelcol_kafka_receiver_offset_lag`.
        Gauge "tributary_source_lag_messages" => pub(crate) lag;
    }
}
