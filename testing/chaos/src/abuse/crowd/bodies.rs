//! The bodies that the hostile clients send. They are built once, because that costs more than
//! sending them.

use std::io::{self, Read};
use std::sync::Arc;

use flate2::Compression;
use flate2::write::GzEncoder;
use prost::encoding::encode_varint;
use tributary_test_client::Body;
use tributary_traffic::protobuf::field;

use crate::abuse::Kind;

const LEVELS: usize = 100_000;
/// Just fewer than the product's limit on the objects of a request.
const OBJECTS: usize = 399_000;
const MIB: u64 = 1 << 20;
/// The product's limit on the size of a request.
const LIMIT: u64 = 64 * MIB;
const NAME: &str = "abuse";

/// The body that a hostile client sends again and again.
#[derive(Clone, Debug)]
pub(super) enum Template {
    /// A body whose bytes never change.
    Fixed(Body),
    /// A JSON object that gets another first field each time. The product accepts it, and would
    /// recognise the same bytes as a retry.
    Numbered(String),
}

#[derive(Default)]
pub(super) struct Bodies {
    pub(super) bombs: Arc<[Template]>,
    pub(super) deep: Arc<[Template]>,
    pub(super) wide: Arc<[Template]>,
}

impl Bodies {
    pub(super) fn make(kinds: &[Kind]) -> Bodies {
        let mut bodies = Bodies::default();
        if kinds.contains(&Kind::Bombs) {
            bodies.bombs = bombs().into_iter().map(Template::Fixed).collect();
        }
        if kinds.contains(&Kind::Deep) {
            bodies.deep = deep().into_iter().map(Template::Fixed).collect();
        }
        if kinds.contains(&Kind::Wide) {
            bodies.wide = wide(OBJECTS).into();
        }
        bodies
    }
}

impl Template {
    pub(super) fn to_send(&self, number: u64) -> Body {
        match self {
            Template::Fixed(body) => body.clone(),
            Template::Numbered(object) => {
                Body::json(format!(r#"{{"n":{number},{}"#, &object[1..]).as_bytes())
            }
        }
    }
}

/// Compression bombs: gigabytes of zeros, and a valid request just below the limit that is nearly
/// all one attribute.
fn bombs() -> Vec<Body> {
    let zeros = |bytes| io::repeat(0).take(bytes);
    let good = || {
        let text = LIMIT - 4096;
        io::Cursor::new(before_text(text)).chain(io::repeat(b'a').take(text))
    };
    vec![
        Body::new(&gzip(zeros(1024 * MIB)), Some("gzip")),
        Body::new(&zstd(zeros(8 * 1024 * MIB), 8 * MIB), Some("zstd")),
        Body::new(&gzip(good()), Some("gzip")),
        Body::new(&zstd(good(), 8 * MIB), Some("zstd")),
        // A window that no decoder has to take.
        Body::new(&zstd(zeros(1024 * MIB), 128 * MIB), Some("zstd")),
    ]
}

fn gzip(mut content: impl Read) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    let copied = io::copy(&mut content, &mut encoder).and_then(|_| encoder.finish());
    copied.expect("memory takes what is written")
}

fn zstd(mut content: impl Read, window: u64) -> Vec<u8> {
    let mut compress = || {
        let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 3)?;
        encoder.window_log(window.ilog2())?;
        io::copy(&mut content, &mut encoder)?;
        encoder.finish()
    };
    compress().expect("memory takes what is written")
}

/// Deeply nested bodies in protobuf and JSON, with the nesting in fields that are read and in
/// fields that are skipped.
fn deep() -> Vec<Body> {
    let mut bodies = Vec::new();
    // ArrayValue.values; KeyValueList.values and its KeyValue.value.
    for tags in [&[0x2a, 0x0a][..], &[0x32, 0x0a, 0x12]] {
        for key in ["service.name", "http.route"] {
            bodies.push(Body::new(&request_with(key, nested(tags)), None));
        }
    }
    let open = r#"{"arrayValue":{"values":["#.repeat(LEVELS);
    let close = "]}}".repeat(LEVELS);
    let lists = format!(r#"{open}{{"intValue":1}}{close}"#);
    let json = format!(
        r#"{{"resourceSpans":[{{"resource":{{"attributes":[{{"key":"service.name","value":{lists}}}]}},"scopeSpans":[{{"spans":[{{"name":"{NAME}"}}]}}]}}]}}"#
    );
    bodies.push(Body::json(json.as_bytes()));
    for (open, close) in [("[", "]"), (r#"{"a":"#, "}")] {
        let open = open.repeat(LEVELS);
        let close = close.repeat(LEVELS);
        bodies.push(Body::json(format!(r#"{{"x":{open}1{close}}}"#).as_bytes()));
    }
    bodies
}

/// JSON with very many empty objects. Each takes three bytes, and a hundred times as much in a
/// parsed tree.
fn wide(count: usize) -> Vec<Template> {
    let objects = |object: &str, count| vec![object; count].join(",");
    let spans = |objects: &str| {
        format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{objects}]}}]}}]}}"#)
    };
    let many = objects("{}", count);
    let attributes = objects(r#"{"key":""}"#, count);
    let texts = [
        spans(&many),
        spans(&objects("{}", 10 * count)),
        spans(&format!(r#"{{"attributes":[{attributes}]}}"#)),
        format!(r#"{{"resourceSpans":[{many}]}}"#),
    ];
    texts.map(Template::Numbered).to_vec()
}

/// Returns a deeply nested `AnyValue`. Each level is wrapped in messages with these tags.
fn nested(tags: &[u8]) -> Vec<u8> {
    // The message is built from the inside out, so its bytes are written in reverse.
    let mut backwards: Vec<u8> = Vec::new();
    for _ in 0..LEVELS {
        for tag in tags.iter().rev() {
            let mut head = vec![*tag];
            encode_varint(backwards.len() as u64, &mut head);
            backwards.extend(head.iter().rev());
        }
    }
    backwards.reverse();
    backwards
}

/// One span, with a resource attribute and an attribute of its own of this key and value.
fn request_with(key: &str, value: Vec<u8>) -> Vec<u8> {
    let attribute = [field(1, key), field(2, value)].concat();
    let resource = field(1, field(1, &attribute));
    let span = [field(5, NAME), field(9, &attribute)].concat();
    let spans = field(2, field(2, span));
    field(1, [resource, spans].concat())
}

/// Returns the prefix that makes a whole request of a text of `bytes` bytes, as the attribute of a
/// span.
fn before_text(bytes: u64) -> Vec<u8> {
    let key = field(1, b"large");
    let name = field(5, NAME);
    // From the inside out: a tag around all that is there, and what stands before it in the same
    // message.
    let steps: [(u8, &[u8]); 6] =
        [(0x0a, &[]), (0x12, &key), (0x4a, &name), (0x12, &[]), (0x12, &[]), (0x0a, &[])];
    let mut prefix = Vec::new();
    for (tag, before) in steps {
        let mut outer = before.to_vec();
        outer.push(tag);
        encode_varint(prefix.len() as u64 + bytes, &mut outer);
        outer.extend(prefix);
        prefix = outer;
    }
    prefix
}

#[cfg(test)]
mod tests {
    use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
    use opentelemetry_proto::tonic::common::v1::any_value::Value;
    use prost::Message;

    use super::*;

    #[test]
    fn a_request_just_below_the_limit_is_a_good_one() {
        let text = 100_000;
        let bytes = [before_text(text), vec![b'a'; text as usize]].concat();
        let request = ExportTraceServiceRequest::decode(&bytes[..]).unwrap();
        let span = &request.resource_spans[0].scope_spans[0].spans[0];
        let value = span.attributes[0].value.clone().and_then(|value| value.value);
        assert!(matches!(value, Some(Value::StringValue(found)) if found.len() == text as usize));
        assert_eq!(span.name, NAME);
    }

    #[test]
    fn what_is_deep_is_as_deep_as_it_says() {
        let value = nested(&[0x2a, 0x0a]);
        let mut at = &value[..];
        let mut levels = 0;
        while let Some((tag, mut rest)) = at.split_first() {
            assert_eq!(*tag, [0x2a, 0x0a][levels % 2]);
            let length = prost::decode_length_delimiter(&mut rest).unwrap();
            assert_eq!(length, rest.len());
            at = rest;
            levels += 1;
        }
        assert_eq!(levels, 2 * LEVELS);
    }

    #[test]
    fn what_is_wide_is_a_request_and_other_bytes_each_time() {
        for (body, spans) in wide(100).iter().zip([100, 1000, 1, 0]) {
            let [first, second] = [1, 2].map(|number| body.to_send(number).content());
            assert_ne!(first, second);
            let request: ExportTraceServiceRequest = serde_json::from_slice(&first).unwrap();
            let scopes = request.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
            assert_eq!(scopes.map(|scope| scope.spans.len()).sum::<usize>(), spans);
        }
    }

    #[test]
    fn a_bomb_is_small_until_it_is_opened() {
        let body = Body::new(&zstd(io::repeat(0).take(64 * MIB), 8 * MIB), Some("zstd"));
        let content = body.content();
        assert!(content.len() < 16 << 10, "{} bytes", content.len());
        assert_eq!(body.framed[..1], [1]);
        assert_eq!(body.framed[1..5], (content.len() as u32).to_be_bytes());
        let opened = zstd::stream::decode_all(&content[..]).unwrap();
        assert_eq!(opened.len() as u64, 64 * MIB);
    }
}
