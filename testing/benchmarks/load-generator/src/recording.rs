//! Requests that were encoded by the exporters of OpenTelemetry's own libraries.
//! `testing/benchmarks/load-generator/recordings` has them.
//!
//! Encoders differ in the order of fields and in which empty fields they write. All recordings have
//! the same spans: those of a [`Generator`](tributary_traffic::spans::Generator) with the default
//! shape and the seed [`SEED`].

use std::collections::HashMap;
use std::io::Read;
use std::ops::Range;

use anyhow::{Context, ensure};
use clap::ValueEnum;
use flate2::read::GzDecoder;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message;
use prost::encoding::{decode_key, decode_varint};
use tributary_oracle::Tally;
use tributary_traffic::spans::{Batch, Catalogue, Group, GroupIndex, Mark, Request, Shape};

pub const SEED: u64 = 1;

/// A library that exports spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Encoder {
    /// The OpenTelemetry Collector, and agents that are built from it
    Pdata,
    Go,
    Java,
    Python,
    Javascript,
    Rust,
}

impl Encoder {
    fn recording(self) -> &'static [u8] {
        match self {
            Encoder::Pdata => include_bytes!("../recordings/pdata.bin.gz"),
            Encoder::Go => include_bytes!("../recordings/go.bin.gz"),
            Encoder::Java => include_bytes!("../recordings/java.bin.gz"),
            Encoder::Python => include_bytes!("../recordings/python.bin.gz"),
            Encoder::Javascript => include_bytes!("../recordings/javascript.bin.gz"),
            Encoder::Rust => include_bytes!("../recordings/rust.bin.gz"),
        }
    }

    /// The recorded requests that have `spans` spans. Their groups are looked up in the catalogue.
    pub fn requests(self, spans: usize, catalogue: &Catalogue) -> anyhow::Result<Vec<Request>> {
        let mut recording = Vec::new();
        GzDecoder::new(self.recording()).read_to_end(&mut recording)?;
        let groups = groups(catalogue);
        let mut requests = Vec::new();
        let mut rest = &recording[..];
        while let Some((length, behind)) = rest.split_first_chunk() {
            let length = u32::from_be_bytes(*length) as usize;
            let (message, behind) =
                behind.split_at_checked(length).context("the recording is cut off")?;
            rest = behind;
            let request = request(message, &groups)?;
            if request.spans() == spans {
                requests.push(request);
            }
        }
        ensure!(!requests.is_empty(), "no recorded request has {spans} spans: take 50 or 512");
        Ok(requests)
    }

    /// `count` requests, the first with ends up to `end_ns` and each further one `step_ns` later.
    pub fn batch(
        self,
        spans: usize,
        count: usize,
        end_ns: u64,
        step_ns: u64,
    ) -> anyhow::Result<Batch> {
        let shape = Shape::default();
        let catalogue = Catalogue::new(&shape, SEED);
        let mut tally = Tally::default();
        let mut bodies = Vec::with_capacity(count);
        let recorded = self.requests(spans, &catalogue)?;
        for (number, mut request) in (0..count as u64).zip(recorded.into_iter().cycle()) {
            let end_ns = end_ns + number * step_ns;
            request.stamp(number, end_ns);
            request.add_to(&mut tally, end_ns);
            bodies.push(request.body().to_vec());
        }
        Ok(Batch { bodies, tally, catalogue })
    }
}

/// Groups by service, span name, kind and status.
type Groups<'a> = HashMap<(&'a str, &'a str, i32, i32), GroupIndex>;

fn groups(catalogue: &Catalogue) -> Groups<'_> {
    let mut groups = Groups::new();
    for (group, index) in catalogue.groups().iter().zip((0..).map(GroupIndex)) {
        let Group { service, name, kind, status, .. } = group;
        groups.insert((service, name, *kind as i32, *status as i32), index);
    }
    groups
}

fn request(message: &[u8], groups: &Groups<'_>) -> anyhow::Result<Request> {
    let decoded = ExportTraceServiceRequest::decode(message)?;
    let spans = decoded.resource_spans.iter().flat_map(|block| {
        let service = block.resource.as_ref().map_or("", service);
        block.scope_spans.iter().flat_map(move |s| s.spans.iter().map(move |span| (service, span)))
    });
    let last_end = spans.clone().map(|(_, span)| span.end_time_unix_nano).max().unwrap_or(0);
    let mut places = Vec::new();
    for resource_spans in messages(message, 0..message.len(), 1)? {
        for scope_spans in messages(message, resource_spans, 2)? {
            places.extend(messages(message, scope_spans, 2)?);
        }
    }
    let mut marks = Vec::new();
    let mut trace_id: &[u8] = &[];
    for ((service, span), place) in spans.zip(places) {
        let status = span.status.as_ref().map_or(0, |status| status.code);
        let group = groups.get(&(service, span.name.as_str(), span.kind, status));
        let group = group.with_context(|| format!("{service}, {}: no such group", span.name))?;
        marks.push(Mark {
            begins_trace: span.trace_id != trace_id,
            group: group.0,
            duration_ns: span.end_time_unix_nano - span.start_time_unix_nano,
            before_ns: last_end - span.end_time_unix_nano,
            ..places_in_span(message, place)?
        });
        trace_id = &span.trace_id;
    }
    Ok(Request::new(message, &marks))
}

fn service(resource: &Resource) -> &str {
    let found = resource.attributes.iter().find(|attribute| attribute.key == "service.name");
    match found.and_then(|attribute| attribute.value.as_ref()?.value.as_ref()) {
        Some(Value::StringValue(name)) => name,
        _ => "",
    }
}

/// Where the fields are that a stamp changes.
fn places_in_span(message: &[u8], span: Range<usize>) -> anyhow::Result<Mark> {
    let mut mark = Mark::default();
    for (field, value) in fields(message, span)? {
        let at = value.start as u32;
        match field {
            1 => mark.trace_id = at,
            2 => mark.span_id = at,
            4 if value.len() == 8 => mark.parent_id = at,
            7 => mark.start = at,
            8 => mark.end = at,
            11 => mark.event_time = place(message, value, 1)?,
            13 => {
                mark.link = place(message, value.clone(), 1)?;
                mark.link_span = place(message, value, 2)?;
            }
            _ => {}
        }
    }
    Ok(mark)
}

fn place(message: &[u8], range: Range<usize>, wanted: u32) -> anyhow::Result<u32> {
    let found = fields(message, range)?.into_iter().find(|(field, _)| *field == wanted);
    Ok(found.context("an event or a link lacks a field")?.1.start as u32)
}

fn messages(message: &[u8], range: Range<usize>, wanted: u32) -> anyhow::Result<Vec<Range<usize>>> {
    let found = fields(message, range)?.into_iter().filter(|(field, _)| *field == wanted);
    Ok(found.map(|(_, value)| value).collect())
}

/// The fields of the message in `range`: their numbers, and where their values are.
fn fields(message: &[u8], range: Range<usize>) -> anyhow::Result<Vec<(u32, Range<usize>)>> {
    let end = range.end;
    let mut rest = &message[range];
    let mut fields = Vec::new();
    while !rest.is_empty() {
        let (field, wire_type) = decode_key(&mut rest)?;
        let length = match wire_type as u32 {
            0 => {
                let before = rest;
                decode_varint(&mut rest)?;
                let length = before.len() - rest.len();
                rest = before;
                length
            }
            1 => 8,
            5 => 4,
            _ => decode_varint(&mut rest)? as usize,
        };
        let start = end - rest.len();
        rest = rest.get(length..).context("a field goes beyond its message")?;
        fields.push((field, start..start + length));
    }
    Ok(fields)
}

#[cfg(test)]
mod tests {
    use tributary_oracle::WindowEnd;
    use tributary_traffic::spans::Generator;

    use super::*;

    #[test]
    fn all_encoders_recorded_the_same_spans() {
        let generator = Generator::new(Shape::default(), SEED).unwrap();
        let catalogue = generator.catalogue();
        for spans in [50, 512] {
            let counted = Encoder::value_variants().iter().map(|encoder| {
                let mut tally = Tally::default();
                for (nth, mut request) in (1..).zip(encoder.requests(spans, catalogue).unwrap()) {
                    let end_ns = 1_700_000_003_000_000_000;
                    request.stamp(nth, end_ns);
                    let decoded = ExportTraceServiceRequest::decode(request.body()).unwrap();
                    let spans = decoded.resource_spans.iter().flat_map(|block| &block.scope_spans);
                    for span in spans.flat_map(|scope| &scope.spans) {
                        assert!(end_ns - span.end_time_unix_nano < 1_000_000_000, "{span:?}");
                        assert_eq!((span.trace_id.len(), span.span_id.len()), (16, 8));
                    }
                    request.add_to(&mut tally, end_ns);
                }
                (
                    tally.total(),
                    tally
                        .spans_by_group()
                        .into_keys()
                        .map(|group| (group, tally.until(&group, WindowEnd(i64::MAX))))
                        .collect::<Vec<_>>(),
                )
            });
            let counted: Vec<_> = counted.collect();
            assert!(counted[0].0.count >= spans as u64);
            assert!(counted.iter().all(|totals| *totals == counted[0]), "{spans} spans");
        }
    }
}
