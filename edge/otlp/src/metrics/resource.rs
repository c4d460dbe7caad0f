//! The labels that a resource gives its series, and the attributes of its `target_info`.

use opentelemetry_proto::tonic::common::v1::KeyValue;
use tributary_model::Limit;

use super::names::{LabelMap, labels_of, text_of};
use super::problem::Problem;
use super::reader::decode;
use crate::wire::each_message;

/// The attributes that become the labels `job` and `instance`.
const IDENTIFYING: [&str; 3] = ["service.namespace", "service.name", "service.instance.id"];
/// The least that an attribute takes in a request besides its content, in bytes.
const FIELD_BYTES: usize = 2;

pub(super) struct Resource {
    /// The labels `job` and `instance` that identify the resource.
    pub(super) identity: LabelMap,
    pub(super) promoted: LabelMap,
    /// The attributes of `target_info`, or why it cannot be stored. The other series do not need
    /// them.
    pub(super) info: Result<Vec<KeyValue>, Problem>,
}

impl Resource {
    /// Reads the resource of a `ResourceMetrics`. It fails if a label of its series is invalid,
    /// because different series could become one without that label.
    pub(super) fn read(block: &[u8], promoted: &[String]) -> Result<Self, Problem> {
        let is_label = |key: &[u8]| {
            let mut keys = IDENTIFYING.into_iter().chain(promoted.iter().map(String::as_str));
            keys.any(|label| label.as_bytes() == key)
        };
        let mut attributes = Vec::<KeyValue>::new();
        let mut info_problem = None;
        let mut all_bytes = 0;
        let mut label_bytes = 0;
        let mut add_attribute = |encoded: &[u8]| -> Result<(), Problem> {
            all_bytes += FIELD_BYTES + encoded.len();
            if is_label(key_of(encoded)?) {
                label_bytes += FIELD_BYTES + encoded.len();
                attributes.push(decode_within(label_bytes, encoded)?);
            } else if info_problem.is_none() {
                match decode_within(all_bytes, encoded) {
                    Ok(attribute) => attributes.push(attribute),
                    Err(problem) => info_problem = Some(problem.in_resource()),
                }
            }
            Ok(())
        };
        each_message(block, 1, |resource| each_message(resource, 1, &mut add_attribute))
            .map_err(Problem::in_resource)?;

        let identity = identity_of(&attributes);
        let promoted =
            labels_of(attributes.iter().filter(|attribute| promoted.contains(&attribute.key)));
        attributes.retain(|attribute| !IDENTIFYING.contains(&attribute.key.as_str()));
        Ok(Resource { identity, promoted, info: info_problem.map_or(Ok(attributes), Err) })
    }
}

fn key_of(attribute: &[u8]) -> Result<&[u8], Problem> {
    let mut key: &[u8] = &[];
    each_message(attribute, 1, |text| {
        key = text;
        Ok::<_, Problem>(())
    })?;
    Ok(key)
}

/// Decodes a resource attribute. Fails if `total_bytes`, the size of the attributes read so far, up
/// to and including this one, exceeds `Limit::OTLP_POINT_BYTES`.
fn decode_within(total_bytes: usize, encoded: &[u8]) -> Result<KeyValue, Problem> {
    Limit::OTLP_POINT_BYTES.check(total_bytes)?;
    decode(encoded)
}

fn identity_of(attributes: &[KeyValue]) -> LabelMap {
    let [namespace, name, instance] = IDENTIFYING
        .map(|key| attributes.iter().find(|attribute| attribute.key == key).map(text_of));
    let job =
        name.map(|name| namespace.map_or(name.clone(), |namespace| format!("{namespace}/{name}")));
    [("job", job), ("instance", instance)]
        .into_iter()
        .filter_map(|(label, value)| Some((label.into(), value?)))
        .collect()
}
