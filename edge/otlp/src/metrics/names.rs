//! The names of metrics and labels, by OpenTelemetry's specification for compatibility with
//! Prometheus.

use std::collections::BTreeMap;

use opentelemetry_proto::tonic::common::v1::KeyValue;

use crate::text::text;

pub(super) type LabelMap = BTreeMap<String, String>;

/// A table of unit symbols with the words that replace them, such as `("s", "seconds")`.
type Words<'a> = &'a [(&'a str, &'a str)];

/// The units of UCUM that have a word.
const UNITS: [(&str, &str); 26] = [
    ("d", "days"),
    ("h", "hours"),
    ("min", "minutes"),
    ("s", "seconds"),
    ("ms", "milliseconds"),
    ("us", "microseconds"),
    ("ns", "nanoseconds"),
    ("By", "bytes"),
    ("KiBy", "kibibytes"),
    ("MiBy", "mebibytes"),
    ("GiBy", "gibibytes"),
    ("TiBy", "tibibytes"),
    ("KBy", "kilobytes"),
    ("MBy", "megabytes"),
    ("GBy", "gigabytes"),
    ("TBy", "terabytes"),
    ("m", "meters"),
    ("V", "volts"),
    ("A", "amperes"),
    ("J", "joules"),
    ("W", "watts"),
    ("g", "grams"),
    ("Cel", "celsius"),
    ("Hz", "hertz"),
    ("1", ""),
    ("%", "percent"),
];
/// The words for the units that follow a slash, as in `By/s`.
const PER_UNITS: [(&str, &str); 7] = [
    ("s", "second"),
    ("m", "minute"),
    ("h", "hour"),
    ("d", "day"),
    ("w", "week"),
    ("mo", "month"),
    ("y", "year"),
];

/// Translates the name of an OTLP metric to its Prometheus name. It appends the unit unless the
/// name has it, and moves `suffix` to the end. The result is empty if the name has no letter or
/// digit.
pub(super) fn metric_name(name: &str, unit: &str, suffix: Option<&str>) -> String {
    let mut parts: Vec<_> = words(name).collect();
    let units = unit_parts(unit);
    if parts.is_empty() {
        return String::new();
    }
    for unit in &units {
        if !parts.contains(&unit.as_str()) {
            parts.push(unit);
        }
    }
    parts.retain(|part| Some(*part) != suffix);
    parts.extend(suffix);
    let name = parts.join("_");
    if name.starts_with(|c: char| c.is_ascii_digit()) { format!("_{name}") } else { name }
}

/// The unit in a metric's metadata: `By/s` becomes `bytes_per_second`.
pub(super) fn unit_name(unit: &str) -> String {
    unit_parts(unit).join("_")
}

pub(super) fn label_name(key: &str) -> String {
    let name = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    match name.as_bytes() {
        [b'0'..=b'9', ..] => format!("key_{name}"),
        [b'_', second, ..] if *second != b'_' => format!("key{name}"),
        _ => name,
    }
}

/// Converts attributes to labels. The values of keys that give the same label are joined with
/// semicolons, in the order of the keys.
pub(super) fn labels_of<'a>(attributes: impl IntoIterator<Item = &'a KeyValue>) -> LabelMap {
    let mut attributes: Vec<_> = attributes.into_iter().collect();
    let mut labels = LabelMap::new();
    attributes.sort_by_key(|attribute| &attribute.key);
    for attribute in attributes {
        let value = labels.entry(label_name(&attribute.key)).or_default();
        if !value.is_empty() {
            value.push(';');
        }
        value.push_str(&text_of(attribute));
    }
    labels
}

pub(super) fn text_of(attribute: &KeyValue) -> String {
    attribute.value.as_ref().map(text).unwrap_or_default()
}

/// Translates a unit to the parts of a metric name: `By/s` becomes `bytes` and `per_second`. A part
/// in braces, such as `{request}`, is only an annotation and is dropped.
fn unit_parts(unit: &str) -> Vec<String> {
    let mut parts = Vec::new();
    let tables: [(&str, Words); 2] = [("", &UNITS), ("per_", &PER_UNITS)];
    for (part, (prefix, table)) in unit.splitn(2, '/').zip(tables) {
        let word =
            table.iter().find(|(symbol, _)| *symbol == part.trim()).map_or(part, |(_, word)| word);
        let word = words(word).collect::<Vec<_>>().join("_");
        if !word.is_empty() && !part.contains(['{', '}']) {
            parts.push(format!("{prefix}{word}"));
        }
    }
    parts
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != ':').filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_get_their_unit_and_suffix_once() {
        for (name, unit, suffix, expected) in [
            ("http.server.request.duration", "s", None, "http_server_request_duration_seconds"),
            ("total.bytes..sent", "By", Some("total"), "bytes_sent_total"),
            ("cpu.utilization", "1", Some("ratio"), "cpu_utilization_ratio"),
            ("2xx", "{request}/s", None, "_2xx_per_second"),
            ("speed", "km/h", None, "speed_km_per_hour"),
            ("...", "s", Some("total"), ""),
        ] {
            assert_eq!(metric_name(name, unit, suffix), expected);
        }
        assert_eq!(
            ["a..b", "1st", "_a", "__a", "größe"].map(label_name),
            ["a__b", "key_1st", "key_a", "__a", "gr__e"]
        );
    }
}
