//! The table of limits on what a client may send or ask. `docs/reference/limits.md` explains each
//! of them, and a test keeps both equal.
//!
//! A limit is checked where the request arrives, before the work that it bounds. The limits of a
//! shard are checked again when an entry is applied, since an edge can be stolen. A tenant's file
//! can change the first six, and those from `rules` to `recorded_series`.

use thiserror::Error;
use tributary_time::Millis;

/// The most by which a sample's timestamp may be ahead of its time of receipt. So a wrong clock
/// creates no partitions in the future.
pub const MAX_AHEAD: Millis = Millis::from_mins(10);

/// An upper bound on a size or a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The limit's name in error messages, in a tenant's file, and in the label `reason` of
    /// metrics.
    pub name: &'static str,
    pub allowed: usize,
    /// The unit of the limit, as it follows a number in an error message.
    unit: &'static str,
}

/// A request has more of something than a [`Limit`] allows.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("{found} {} exceed the limit {} of {} (see docs/reference/limits.md)", limit.unit, limit.name, limit.allowed)]
pub struct LimitExceeded {
    pub limit: Limit,
    pub found: usize,
}

macro_rules! limits {
    ($($constant:ident $name:literal = $allowed:expr, $unit:literal;)+) => {
        impl Limit {
            $(
                #[doc = concat!("The number of ", $unit, ".")]
                pub const $constant: Limit = Limit { name: $name, allowed: $allowed, unit: $unit };
            )+

            /// All limits with their defaults.
            pub const ALL: &[Limit] = &[$(Limit::$constant),+];
        }
    };
}

limits! {
    LABEL_NAME_LENGTH "label_name_length" = 1024, "bytes in a label name";
    LABEL_VALUE_LENGTH "label_value_length" = 2048, "bytes in a label value";
    LABELS_PER_SERIES "labels_per_series" = 30, "labels in a series";
    LABELS_PER_INFO_SERIES "labels_per_info_series" = 80, "labels in an info series";
    ACTIVE_SERIES "active_series" = 3_000_000, "active series";

    LABEL_VALUES "label_values" = 2000, "values of one label in one service";
    NAME_TEMPLATE_BYTES "name_template_bytes" = 2 << 20, "bytes in the span name templates of a tenant";

    WRITE_BYTES "write_bytes" = 32 << 20, "bytes in a remote write request";
    WRITE_DECODED_BYTES "write_decoded_bytes" = 64 << 20, "bytes of decoded samples and labels";
    WRITE_SERIES_BYTES "write_series_bytes" = 2 << 20, "bytes in one series of a request";
    WRITE_SYMBOLS "write_symbols" = 1 << 20, "symbols in a remote write request";
    WRITE_HA_REPLICAS "write_ha_replicas" = 200, "replicas of HA pairs in a remote write request";
    HA_CLUSTERS "ha_clusters" = 1000, "HA pairs of a tenant";
    HISTOGRAM_BUCKETS "histogram_buckets" = 1024, "buckets in a native histogram";
    EXEMPLAR_BYTES "exemplar_bytes" = 512, "bytes in the labels of an exemplar";

    OTLP_POINT_BYTES "otlp_point_bytes" = 128 << 10, "bytes in a data point, a resource or the name of a metric";
    OTLP_POINT_SERIES_BYTES "otlp_point_series_bytes" = 16 << 20, "bytes of series from one data point";
    OTLP_DECODED_BYTES "otlp_decoded_bytes" = 256 << 20, "bytes of series from an OTLP request";

    SAMPLED_TRACES "sampled_traces" = 100_000, "traces that policies single out in one request";
    DECISION_BYTES "decision_bytes" = 256 << 10, "bytes of sampling decisions in one message";
    KAFKA_MESSAGE_BYTES "kafka_message_bytes" = 16 << 20, "bytes in a message from Kafka";

    FORM_BYTES "form_bytes" = 4 << 20, "bytes in a form";
    PARAMETERS "parameters" = 10_000, "parameters in a request";
    SELECTORS "selectors" = 100, "selectors in a request";
    QUERY_BYTES "query_bytes" = 64 << 10, "bytes in a query";
    QUERY_NESTING "query_nesting" = 100, "nested brackets";
    QUERY_OPERATORS "query_operators" = 500, "operators in a query";
    REGEXES "regexes" = 128, "regular expressions in a request";
    REGEX_CLASSES "regex_classes" = 1024, "character classes in regular expressions";
    REGEX_BYTES "regex_bytes" = 16 << 20, "bytes of compiled regular expressions";
    RESULT_LABEL_LENGTH "result_label_length" = 16 << 10, "bytes in a computed label value";
    DELETES "deletes" = 1000, "deletes of a tenant in one shard";

    RULES "rules" = 2000, "rules of a tenant";
    RULE_BYTES "rule_bytes" = 512 << 10, "bytes in the rule files of a tenant";
    RULE_MEMORY "rule_memory" = 64 << 20, "bytes of memory for the parsed rules of a tenant";
    RULE_DEPENDENCIES "rule_dependencies" = 100_000, "pairs of a selector and a rule whose results it may read";
    ALERT_BYTES "alert_bytes" = 32 << 20, "bytes in the alerts of a tenant";
    RECORDED_BYTES "recorded_bytes" = 16 << 20, "bytes in the latest results of a tenant's recording rules";
    RECORDED_SERIES "recorded_series" = 1_000_000, "active series that the rules of a tenant write";
    RULE_GROUP_BYTES "rule_group_bytes" = 512 << 10, "bytes in a rule group";
    RULE_FILE_NAME_BYTES "rule_file_name_bytes" = 255, "bytes in the name of a rule file";

    TEMPLATE_BYTES "template_bytes" = 64 << 10, "bytes in a template or in a text that it computes";
    TEMPLATE_NESTING "template_nesting" = 32, "nested expressions in a template";
    TEMPLATE_BRANCHES "template_branches" = 100, "occurrences of the word else in a template";
    TEMPLATE_ARGUMENTS "template_arguments" = 64, "arguments or format verbs in a call";
    TEMPLATE_QUERIES "template_queries" = 100, "queries of a template";
    TEMPLATE_WORK "template_work" = 16 << 20, "units of work in a template";
    RULE_TEMPLATE_WORK "rule_template_work" = 256 << 20, "units of work in the templates of a rule";

    SERIES_BYTES "series_bytes" = 128 << 10, "bytes in all labels of a series";
    SAMPLE_BYTES "sample_bytes" = 64 << 10, "bytes in one sample";
    BATCH_BYTES "batch_bytes" = 64 << 20, "bytes in a batch";
    INDEXED_BYTES "indexed_bytes" = 64 << 20, "bytes of samples and daily index entries in a batch";
}

impl Limit {
    #[inline]
    pub fn check(self, found: usize) -> Result<(), LimitExceeded> {
        if found > self.allowed { Err(LimitExceeded { limit: self, found }) } else { Ok(()) }
    }

    /// Returns this limit with a tenant's override, or unchanged if `own` is `None`.
    #[must_use]
    pub fn set_to(self, own: Option<u64>) -> Limit {
        let allowed = own.map(|own| usize::try_from(own).unwrap_or(usize::MAX));
        Limit { allowed: allowed.unwrap_or(self.allowed), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_the_name_and_both_numbers() {
        assert_eq!(Limit::SELECTORS.check(100), Ok(()));
        assert_eq!(
            Limit::SELECTORS.set_to(Some(7)).check(8).unwrap_err().to_string(),
            "8 selectors in a request exceed the limit selectors of 7 (see docs/reference/limits.md)"
        );
    }

    #[test]
    fn the_document_has_each_limit_with_its_default() {
        let document = include_str!("../../../docs/reference/limits.md").replace(',', "");
        for Limit { name, allowed, .. } in Limit::ALL {
            let forms = [(0, ""), (10, " KiB"), (20, " MiB")].into_iter();
            let mut rows = forms
                .filter(|(shift, _)| allowed.trailing_zeros() >= *shift)
                .map(|(shift, unit)| format!("| `{name}` | {}{unit} |", allowed >> shift));
            assert!(rows.any(|row| document.contains(&row)), "{name}: {allowed}");
        }
    }
}
