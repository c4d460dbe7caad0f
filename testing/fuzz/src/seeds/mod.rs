//! The seeds of the corpora: real requests in both encodings and every compression, and the journal
//! that a real edge writes for them.
//!
//! The seeds are small, since a mutation of a small input is more likely to hit a relevant byte.

mod journal;
mod metrics;
mod packed;
mod requests;

use anyhow::Context;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use prost::Message;
use tributary_traffic::otlp::{attribute, integer, text};
use tributary_traffic::spans::{self, Shape};

/// The arrival time of requests.
pub(crate) const NOW_NS: u64 = 1_700_000_003_000_000_000;
const DAY_NS: u64 = 86_400_000_000_000;

/// A target's name and its seeds.
pub type TargetSeeds = (&'static str, Vec<Vec<u8>>);

/// The seeds of every target; the same each time.
pub fn all() -> anyhow::Result<Vec<TargetSeeds>> {
    let requests = requests();
    let json: Vec<_> =
        requests.iter().map(|request| json(request)).collect::<anyhow::Result<_>>()?;
    let packed = packed::bodies(&requests)?;
    let records = journal::records(&requests)?;
    Ok(vec![
        ("forwarding", [requests.clone(), json.clone()].concat()),
        ("otlp_metrics", metrics::requests()),
        ("protobuf", requests),
        ("json", json),
        ("decompressors", packed),
        ("records", records),
        ("promql", requests::queries()),
        ("remote_write_1", requests::remote_write(false)?),
        ("remote_write_2", requests::remote_write(true)?),
        ("rule_files", requests::rule_files()),
        ("sign_in", tributary_oidc::fuzzing::seeds()),
        ("span_names", crate::span_names::seeds()),
        ("link_frames", requests::link_frames()),
        ("backup_objects", tributary_backup::fuzzing::seeds()),
        ("query_messages", tributary_reader::fuzzing::seeds()),
    ])
}

/// Returns a request with `spans` spans in `groups` groups.
pub(crate) fn request(spans: usize, groups: usize, seed: u64) -> Vec<u8> {
    shaped_request(&Shape::new(spans, groups), seed, NOW_NS)
}

fn requests() -> Vec<Vec<u8>> {
    let shape = Shape::new(4, 8);
    vec![
        Vec::new(),
        request(1, 2, 2),
        request(3, 6, 3),
        request(9, 4, 4),
        shaped_request(&Shape { shuffled: true, ..shape.clone() }, 5, NOW_NS),
        shaped_request(&Shape { distinct_values: true, ..shape.clone() }, 6, NOW_NS),
        shaped_request(&Shape { spans_per_resource: 1, instances: 2, ..shape.clone() }, 7, NOW_NS),
        calls_to_models(),
        shaped_request(&shape, 8, NOW_NS - 40 * DAY_NS),
        shaped_request(&shape, 9, NOW_NS + DAY_NS),
    ]
}

/// Sampled spans with tokens, each of which a second library describes too.
fn calls_to_models() -> Vec<u8> {
    let mut request =
        ExportTraceServiceRequest::decode(&request(4, 2, 10)[..]).expect("it was just encoded");
    let spans = request
        .resource_spans
        .iter_mut()
        .flat_map(|resource| &mut resource.scope_spans)
        .flat_map(|scope| &mut scope.spans);
    for (span, state) in
        spans.zip(["", "ot=th:e666", "a=b,ot=rv:0123456789abcd;th:8", "ot=th:fffff"])
    {
        span.trace_state = state.into();
        span.attributes.extend([
            text("gen_ai.request.model", "model"),
            integer("gen_ai.usage.input_tokens", 1200),
            attribute("gen_ai.usage.completion_tokens", Value::DoubleValue(30.0)),
            text("gen_ai.response.id", state),
            attribute("gen_ai.response.time_to_first_chunk", Value::DoubleValue(0.01)),
        ]);
    }
    for resource in &mut request.resource_spans {
        let mut second = resource.scope_spans[0].clone();
        second.scope.get_or_insert_default().name = "openinference".into();
        for span in &mut second.spans {
            span.parent_span_id.clone_from(&span.span_id);
            span.attributes = vec![
                text("openinference.span.kind", "LLM"),
                text("llm.invocation_parameters", r#"{"model": "model"}"#),
                text("llm.finish_reason", "length"),
                integer("llm.token_count.prompt", 1200),
                integer("llm.token_count.prompt_details.cache_read", 1024),
            ];
        }
        resource.scope_spans.push(second);
    }
    request.encode_to_vec()
}

fn shaped_request(shape: &Shape, seed: u64, end_ns: u64) -> Vec<u8> {
    let mut batch = spans::requests(shape, seed, 1, end_ns, 0).expect("a shape as it may be");
    batch.bodies.remove(0)
}

fn json(request: &[u8]) -> anyhow::Result<Vec<u8>> {
    let tree = ExportTraceServiceRequest::decode(request).context("a request of the generator")?;
    Ok(serde_json::to_vec(&tree)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        decompressors, json, link_frames, promql, protobuf, records, remote_write, rule_files,
    };

    #[test]
    fn every_seed_passes_its_check() {
        for (target, seeds) in all().unwrap() {
            assert!(!seeds.is_empty(), "{target}");
            let check = match target {
                "protobuf" => protobuf::check,
                "json" => json::check,
                "decompressors" => decompressors::check,
                "records" => records::check,
                "promql" => promql::check,
                "remote_write_1" => remote_write::check_version_1,
                "remote_write_2" => remote_write::check_version_2,
                "backup_objects" => tributary_backup::fuzzing::check,
                "forwarding" => tributary_forward::fuzzing::check,
                "otlp_metrics" => tributary_edge::fuzzing::otlp_metrics,
                "rule_files" => rule_files::check,
                "sign_in" => tributary_oidc::fuzzing::check,
                "span_names" => crate::span_names::check,
                "link_frames" => link_frames::check,
                "query_messages" => tributary_reader::fuzzing::check,
                other => panic!("{other} has seeds and no target"),
            };
            for seed in &seeds {
                check(seed);
            }
        }
    }
}
