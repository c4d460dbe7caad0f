//! Checks of the walker, for requests that arrived as protobuf or were converted to it.
//!
//! - A new walker, one that has seen other requests, and one that has seen this request all give
//!   the same result.
//! - A rejected request leaves no trace.
//! - The counts match the decoded request, and its re-encoding in protobuf.

use std::sync::{Arc, LazyLock};

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use prost::Message;
use tributary_model::{DeltaSet, Labels, Tenant};
use tributary_otlp::{Config, GroupTable, WalkError, Walked, Walker, WindowDeltas};
use tributary_time::NanoTimestamp;

use crate::counts::{self, Counts};
use crate::seeds::{self, NOW_NS};

/// The result of a walk. `content` is encoded as in a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Answer {
    content: Vec<u8>,
    accepted: u64,
    late: u64,
    future: u64,
    invalid: u64,
    shortened: u64,
    clamped: u64,
    overflowed: u64,
}

/// A walker and the groups that it names.
struct TestWalker {
    walker: Walker,
    config: Arc<Config>,
    groups: Arc<GroupTable>,
}

/// A request of a few spans that walkers are warmed with. Never changed.
static OTHER: LazyLock<Vec<u8>> = LazyLock::new(|| seeds::request(3, 6, 1));

/// `decoded` is the result of a reference decoder.
pub(crate) fn check(bytes: &[u8], decoded: Option<&ExportTraceServiceRequest>) {
    let cold = TestWalker::new().walk(bytes);
    let mut warm = TestWalker::new();
    let other = warm.walk(&OTHER);
    let groups = warm.groups.len();
    assert_eq!(warm.walk(bytes), cold, "a walker that knows another request");
    if cold.is_err() {
        assert_eq!(warm.groups.len(), groups, "a refused request left groups behind");
    }
    assert_eq!(warm.walk(bytes), cold, "a walker that knows this request");
    assert_eq!(warm.walk(&OTHER), other, "the other request, after this one");
    if let Some(request) = decoded {
        match &cold {
            Ok(answer) => agree(answer, request),
            Err(refused) => assert!(is_limit(refused), "refused what is a request: {refused}"),
        }
    }
}

/// Compares the walker's result with the decoded request.
fn agree(answer: &Answer, request: &ExportTraceServiceRequest) {
    // A valid span is dropped only for a large attribute, which the oracle would count.
    if answer.invalid > 0 {
        return assert!(request.encoded_len() > 64 << 10, "dropped what is a span");
    }
    let content = DeltaSet::decode(&answer.content).expect("the encoding is canonical");
    assert_eq!(content.encode(), answer.content, "the encoding is canonical");
    let Answer { accepted, late, future, .. } = *answer;
    // The oracle counts whole spans, so requests with weights are only compared between the ways to
    // read them.
    let mut spans = request
        .resource_spans
        .iter()
        .flat_map(|resource| &resource.scope_spans)
        .flat_map(|scope| &scope.spans);
    if !spans.any(|span| span.trace_state.contains("th:")) {
        let found = Counts { accepted, late, future, tally: counts::tally_of(&content) };
        assert_eq!(found, counts::expected(request, &TestWalker::config()));
    }
    match TestWalker::new().walk(&request.encode_to_vec()) {
        Ok(again) => assert_eq!(*answer, again, "the tree's own encoding"),
        Err(refused) => assert!(is_limit(&refused), "the tree's own encoding: {refused}"),
    }
}

/// Whether a valid request may get this error: for too many groups, or for an attribute that is
/// read and too large.
fn is_limit(refused: &WalkError) -> bool {
    match refused {
        WalkError::TooMany { .. } => true,
        WalkError::BadSpans(why) => why.contains("is larger than 65536 bytes"),
    }
}

impl TestWalker {
    fn config() -> Config {
        let dimensions = [
            "http.request.method",
            "http.route",
            "http.response.status_code",
            "deployment.environment.name",
            "service.name",
            "error.type",
        ];
        Config {
            dimensions: dimensions.map(str::to_owned).to_vec(),
            external: Labels::from_pairs([("region", "eu")]),
            ..Config::default()
        }
    }

    fn new() -> Self {
        let config = Arc::new(Self::config());
        let groups = Arc::new(GroupTable::new(1 << 20));
        TestWalker { walker: Walker::new(config.clone(), groups.clone(), 7), config, groups }
    }

    fn walk(&mut self, bytes: &[u8]) -> Result<Answer, WalkError> {
        let walked = self.walker.walk(bytes, &Tenant::default(), NanoTimestamp::from_ns(NOW_NS))?;
        let mut gathered = WindowDeltas::default();
        gathered.merge(&self.config.layout, &walked.partial);
        let mut batches = gathered.batches(&[], 1, |_| 1, &self.groups);
        let content =
            batches.remove(&0).map_or_else(|| DeltaSet::default().encode(), |only| only.concat());
        let Walked { accepted, late, future, invalid, shortened, clamped, overflowed, .. } = walked;
        Ok(Answer { content, accepted, late, future, invalid, shortened, clamped, overflowed })
    }
}
