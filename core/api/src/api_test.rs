//! Tests of the API over a real port with a store: responses, errors and their metrics.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::{Extension, Router};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tributary_access::Caller;
use tributary_control::Control;
use tributary_disk::memory::MemoryDisk;
use tributary_edge::{Sample, SampleDelivery, TraceRequest};
use tributary_model::{Labels, Metadata, Naming, Signal, Tenant};
use tributary_otlp::testing::json_to_protobuf;
use tributary_query::Engine;
use tributary_query::report::{self, SlowQueries};
use tributary_query::source::{Selection, SeriesSet, SeriesSource, SourceError};
use tributary_runtime::testing::ManualClock;
use tributary_runtime::{Clock, Shutdown, SystemClock};
use tributary_store::Scrubber;
use tributary_time::{Millis, Timestamp};

use crate::schema::ResponseSchemas;
use crate::testing::{Rig, get, send_request};
use crate::{Api, Options, ProbedTarget, RequestCounts, Storage, routes};

struct World {
    rig: Rig,
    api: Api,
    at: SocketAddr,
    now: Timestamp,
}

fn storage(rig: &Rig) -> Storage {
    let disk = Arc::new(MemoryDisk::new());
    let store = rig.store.clone();
    let every = Duration::ZERO;
    let (scrubber, scrub) = Scrubber::new(store, disk, every, Arc::new(ManualClock::default()));
    let (stop, stopped) = Shutdown::channel();
    tokio::spawn(async move {
        scrubber.run(stopped).await;
        drop(stop);
    });
    let control = Control::new(
        rig.cluster.clone(),
        rig.rules.clone(),
        rig.reader.clone(),
        None,
        Arc::new(|| None),
        Default::default(),
    );
    Storage {
        scrub,
        disk: None,
        naming: Naming::default(),
        reader: rig.reader.clone(),
        rules: rig.rules.clone(),
        cluster: rig.cluster.clone(),
        edges: Arc::new(control.edges.clone()),
        control: Arc::new(control),
    }
}

fn open_router(api: &Api) -> Router {
    routes(api.clone())
        .into_unguarded()
        .layer(Extension(Caller { is_operator: true, ..Caller::default() }))
}

impl World {
    /// Starts an API with two series: `sold{shop="a"}` is 3, and `sold{shop="b"}` is 4. It also has
    /// `up` and its metadata.
    async fn start() -> Self {
        // Another test of this process may have been first.
        let _ = tracing_subscriber::registry().with(report::layer()).try_init();
        let rig = Rig::start().await;
        let now = SystemClock.now();
        let sample = |shop, value| Sample {
            labels: Labels::from_pairs([("__name__", "sold"), ("shop", shop)]),
            time: now,
            value,
        };
        let metadata = Metadata {
            metric: "up".into(),
            kind: "gauge".into(),
            help: "Probed.".into(),
            unit: String::new(),
        };
        let probe_sample = |labels| Sample { labels, time: now + Millis::ONE, value: 1.0 };
        let up = Labels::from_pairs([("__name__", "up")]);
        let samples = vec![
            sample("a", 3.0),
            sample("b", 4.0),
            probe_sample(up),
            probe_sample(metadata.labels()),
        ];
        rig.edge
            .ingest_samples(&Tenant::default(), samples, SampleDelivery::WithWindow)
            .await
            .unwrap();
        rig.values("sold", 2).await;
        rig.values("up", 1).await;
        let target = ProbedTarget {
            job: "gone".into(),
            labels: Labels::from_pairs([("region", "n")]),
            interval: Duration::from_millis(200),
            health: "down",
            last_error: "cannot connect".into(),
            ..ProbedTarget::default()
        };
        let options =
            Options { targets: Arc::new(move || vec![target.clone()]), ..Options::default() };
        let clock = Arc::new(SystemClock);
        let reader = rig.reader.clone();
        let source: crate::NewSource = Box::new(move || Arc::new(reader.query(Default::default())));
        let engine = Engine::default();
        let api = Api::new(options, engine, source, storage(&rig), Arc::default(), clock);
        let at = rig.serve(open_router(&api)).await;
        World { rig, api, at, now }
    }

    /// Starts another API, which reads from `source`, and considers every query slow.
    async fn read_from(&mut self, source: Arc<dyn SeriesSource>) {
        let storage = storage(&self.rig);
        let slow_queries = SlowQueries::new(Some(Duration::ZERO), Default::default());
        let options = Options { slow_queries, ..Options::default() };
        let engine = Engine::default();
        let clock = Arc::new(SystemClock);
        let api = Api::new(
            options,
            engine,
            Box::new(move || source.clone()),
            storage,
            Arc::default(),
            clock,
        );
        self.at = self.rig.serve(open_router(&api)).await;
        self.api = api;
    }

    async fn get(&self, path: &str) -> (u16, Value) {
        let (status, body) = get(self.at, path).await;
        (status, serde_json::from_str(&body).unwrap_or_else(|_| panic!("{path}: {body}")))
    }

    async fn data(&self, path: &str) -> Value {
        let (status, mut answer) = self.get(path).await;
        assert_eq!((status, &answer["status"]), (200, &json!("success")), "{path}: {answer}");
        answer["data"].take()
    }

    async fn post(&self, path: &str, form: &str) -> (u16, Value) {
        let head = "Content-Type: application/x-www-form-urlencoded\r\nConnection: close";
        let length = form.len();
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: x\r\n{head}\r\nContent-Length: {length}\r\n\r\n{form}"
        );
        let (status, body) = send_request(self.at, &request).await;
        (status, serde_json::from_str(&body).unwrap_or_else(|_| panic!("{path}: {body}")))
    }

    /// Number of errors that were counted with a reason.
    fn errors(&self, reason: &str) -> f64 {
        let metrics = self.api.metrics().collect();
        metrics
            .iter()
            .filter(|metric| metric.name.contains("refused"))
            .filter(|metric| metric.labels.iter().any(|(_, value)| value == reason))
            .flat_map(tributary_runtime::Metric::samples)
            .map(|sample| sample.value)
            .sum()
    }
}

#[tokio::test]
async fn instant_and_range_queries_answer_in_prometheus_json() {
    let world = World::start().await;
    let seconds = world.now.as_secs() + 1;
    let instant = world.data(&format!("/api/v1/query?query=sum(sold)&time={seconds}")).await;
    let vector = json!({"resultType": "vector", "result": [
        {"metric": {}, "value": [seconds, "7"]}
    ]});
    assert_eq!(instant, vector);
    let stamp = tributary_model::rfc3339::format(Timestamp::from_secs(seconds));
    let range = format!(
        "/api/v1/query_range?query=sold%7Bshop=%22a%22%7D&start={stamp}&end={}&step=10s",
        seconds + 10
    );
    let matrix = json!({"resultType": "matrix", "result": [{
        "metric": {"__name__": "sold", "shop": "a"},
        "values": [[seconds, "3"], [seconds + 10, "3"]]
    }]});
    assert_eq!(world.data(&range).await, matrix);
}

#[tokio::test]
async fn responses_have_the_fields_of_their_schemas_in_openapi() {
    let world = World::start().await;
    let schemas = ResponseSchemas::generate();
    for (path, schema) in &schemas.successes {
        // Only the rejections have no named type.
        let Some(Value::String(reference)) = schema.pointer("/properties/data/$ref") else {
            assert_eq!(world.data(path).await, json!({}), "{path}");
            continue;
        };
        let schema = &schemas.components[reference.rsplit('/').next().unwrap()];
        let data = if path.contains("/admin/") {
            world.post(path, "").await.1["data"].take()
        } else {
            world.data(path).await
        };
        for name in schema["required"].as_array().unwrap() {
            assert!(data.get(name.as_str().unwrap()).is_some(), "{path} lacks {name}: {data}");
        }
        for name in data.as_object().unwrap().keys() {
            assert!(schema["properties"].get(name).is_some(), "the schema of {path} lacks {name}");
        }
    }
}

#[tokio::test]
async fn form_parameters_override_those_of_the_url() {
    let world = World::start().await;
    let time = world.now.as_secs() + 1;
    let by_url = world.data(&format!("/api/v1/query?query=sold&time={time}")).await;
    let (status, answer) =
        world.post("/api/v1/query?query=1", &format!("query=sold&time={time}")).await;
    assert_eq!((status, &answer["data"]), (200, &by_url));
}

#[tokio::test]
async fn limit_truncates_results_with_a_warning() {
    let world = World::start().await;
    for path in
        ["query?query=sold", "series?match[]=sold", "labels?match[]=sold", "label/shop/values?"]
    {
        let (status, answer) = world.get(&format!("/api/v1/{path}&limit=1")).await;
        assert_eq!(status, 200, "{answer}");
        let items = answer["data"].get("result").unwrap_or(&answer["data"]);
        assert_eq!(items.as_array().map(Vec::len), Some(1), "{path}");
        assert_eq!(answer["warnings"], json!(["results truncated due to limit"]), "{path}");
    }
}

#[tokio::test]
async fn labels_values_and_series_search_all_stored_data() {
    let world = World::start().await;
    let names = world.data("/api/v1/labels?match[]=sold").await;
    assert_eq!(names, json!(["__name__", "shop"]));
    assert_eq!(world.data("/api/v1/label/shop/values").await, json!(["a", "b"]));
    let names = world.data("/api/v1/label/__name__/values?match[]=%7Bshop!=%22%22%7D").await;
    assert_eq!(names, json!(["sold"]));
    let series = world.data("/api/v1/series?match[]=sold%7Bshop=%22b%22%7D&match[]=none").await;
    assert_eq!(series, json!([{"__name__": "sold", "shop": "b"}]));
    // The index has whole days.
    let before = (world.now - Millis::DAY).as_secs();
    let none = world.data(&format!("/api/v1/label/shop/values?end={before}")).await;
    assert_eq!(none, json!([]));
}

#[tokio::test]
async fn federation_serves_the_current_values_of_chosen_series() {
    let world = World::start().await;
    let path = r#"/federate?match[]=sold{shop="b"}&match[]={__name__=~"so.*"}"#;
    let (status, text) = get(world.at, path).await;
    assert!(
        text.lines().skip(1).all(|line| line.ends_with(&format!(" {}", world.now.as_ms()))),
        "{text}"
    );
    let lines: Vec<_> = text.lines().map(|line| line.rsplit_once(' ').unwrap().0).collect();
    let expected =
        ["# TYPE sold", r#"sold{shop="a",instance=""} 3"#, r#"sold{shop="b",instance=""} 4"#];
    assert_eq!((status, &lines[..]), (200, &expected[..]), "{text}");
    let (status, answer) = world.get("/federate").await;
    assert_eq!((status, &answer["error"]), (400, &json!("no match[] parameter provided")));
    let (status, answer) = world.get("/federate?match[]=sold%2B1").await;
    assert_eq!((status, &answer["errorType"]), (400, &json!("bad_data")), "{answer}");
}

#[tokio::test]
async fn queries_are_formatted_and_parsed() {
    let world = World::start().await;
    assert_eq!(world.data("/api/v1/format_query?query=foo/bar").await, json!("foo / bar"));
    let tree = world.data("/api/v1/parse_query?query=foo/bar").await;
    assert_eq!((&tree["type"], &tree["lhs"]["name"]), (&json!("binaryExpr"), &json!("foo")));
    let (status, answer) = world.get("/api/v1/format_query?query=foo/").await;
    assert_eq!((status, &answer["errorType"]), (400, &json!("bad_data")));
}

#[tokio::test]
async fn status_tells_the_settings() {
    let world = World::start().await;
    let flags = world.data("/api/v1/status/flags").await;
    assert_eq!(flags["query.lookback-delta"], "300s");
    let started = world.data("/api/v1/status/runtimeinfo").await["startTime"].take();
    let started = tributary_model::rfc3339::parse(started.as_str().unwrap()).unwrap();
    assert!((world.now..world.now + Millis::MINUTE).contains(&started));
    assert_eq!(world.data("/api/v1/status/config").await, json!({ "yaml": "" }));
}

#[tokio::test]
async fn large_answers_are_compressed_if_the_client_accepts_it() {
    let world = World::start().await;
    let path = "/api/v1/query?query=vector(1)%5B10000s:1s%5D";
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: x\r\nAccept-Encoding: gzip\r\nConnection: close\r\n\r\n"
    );
    let mut stream = tokio::net::TcpStream::connect(world.at).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.unwrap();
    let head = String::from_utf8_lossy(&answer).to_lowercase();
    assert!(head.contains("content-encoding: gzip"), "{head}");
    let plain = world.data(path).await.to_string().len();
    assert!(answer.len() * 4 < plain, "{} of {plain}", answer.len());
}

#[tokio::test]
async fn without_rule_files_there_are_only_the_rules_of_objectives() {
    let world = World::start().await;
    let groups = &world.data("/api/v1/rules?type=alert").await["groups"];
    let files: Vec<_> = groups.as_array().unwrap().iter().map(|group| &group["file"]).collect();
    assert_eq!(files, ["built-in/slo"]);
    assert_eq!(world.data("/api/v1/notifications").await, json!([]));
    let jobs = &world.data("/api/v1/scrape_pools").await["scrapePools"];
    assert_eq!(jobs, &json!(["gone"]));
    assert_eq!(world.data("/api/v1/alerts").await, json!({"alerts": []}));
}

#[tokio::test]
async fn url_may_have_unescaped_quotes() {
    let world = World::start().await;
    let typed = world.data(r#"/api/v1/series?match[]=sold{shop="b"}"#).await;
    assert_eq!(typed, json!([{"__name__": "sold", "shop": "b"}]));
}

#[tokio::test]
async fn metadata_is_not_visible_as_series() {
    let world = World::start().await;
    let metadata = world.data("/api/v1/metadata").await;
    let kinds = |name: &str| metadata[name][0]["type"].clone();
    assert_eq!(kinds("up"), "gauge", "{metadata}");
    assert_eq!(kinds("llm_traces_span_metrics_calls_total"), "counter", "{metadata}");
    assert_eq!(kinds("llm_traces_span_metrics_latency"), "histogram", "{metadata}");
    let only_up = world.data("/api/v1/metadata?metric=up&limit_per_metric=1").await;
    assert_eq!(only_up, json!({"up": metadata["up"]}));
    assert_eq!(
        world.data("/api/v1/metadata?limit=1").await.as_object().map(serde_json::Map::len),
        Some(1)
    );
    assert_eq!(world.data("/api/v1/label/help/values").await, json!([]));
}

#[tokio::test]
async fn targets_have_the_form_of_scrape_targets() {
    let world = World::start().await;
    let mut data = world.data("/api/v1/targets").await;
    let target = data["activeTargets"][0].take();
    assert_eq!((&target["health"], &target["labels"]["region"]), (&json!("down"), &json!("n")));
    assert!(target["lastError"].as_str().unwrap().contains("cannot connect"), "{target}");
    assert_eq!(target["scrapeInterval"], "0.2s");
    assert_eq!(data["droppedTargets"], json!([]));
    let none = world.data("/api/v1/targets?state=dropped").await;
    assert_eq!(none["activeTargets"], json!([]));
}

#[tokio::test]
async fn status_counts_series_before_and_after_a_checkpoint() {
    let world = World::start().await;
    for is_written in [false, true] {
        let data = world.data("/api/v1/status/tsdb?limit=2").await;
        // One of them is the metadata of `up`.
        assert_eq!(data["headStats"]["numSeries"], 4, "{data}");
        let metrics = json!([{"name": "sold", "value": 2}, {"name": "__metadata__", "value": 1}]);
        assert_eq!(data["seriesCountByMetricName"], metrics);
        let labels = json!([{"name": "__name__", "value": 3}, {"name": "shop", "value": 2}]);
        assert_eq!(data["labelValueCountByLabelName"], labels);
        assert_eq!(data["memoryInBytesByLabelName"], json!([]));
        let most = &data["seriesCountByLabelValuePair"][0];
        assert_eq!(most, &json!({"name": "__name__=sold", "value": 2}));
        let tenants = data["tributary"]["tenants"].as_object().unwrap();
        assert_eq!(tenants.keys().collect::<Vec<_>>(), ["default"]);
        let tenant_status = &tenants["default"];
        assert_eq!(
            (&tenant_status["labelSets"], &tenant_status["storedSeries"]),
            (&json!(0), &json!(4))
        );
        assert!(tenant_status["samples"].as_u64() >= Some(4), "{tenant_status}");
        assert_eq!(tenant_status["bytes"].as_u64() > Some(0), is_written, "{tenant_status}");
        let first = &data["headStats"]["minTime"];
        let last = &data["headStats"]["maxTime"];
        assert!(
            first.as_i64() <= Some(world.now.as_ms()) && last.as_i64() > first.as_i64(),
            "{data}"
        );
        world.rig.store.checkpoint().await.unwrap();
    }
}

#[tokio::test]
async fn checkpoint_requires_post() {
    let world = World::start().await;
    let path = "/api/v1/admin/tsdb/checkpoint";
    let checkpoints = || world.rig.store.metrics().checkpoints.get();
    let before = checkpoints();
    let (status, answer) = world.get(path).await;
    assert_eq!((status, &answer["errorType"]), (405, &json!("bad_data")));
    assert_eq!(checkpoints(), before);
    let head = "Host: x\r\nConnection: close\r\nContent-Length: 0";
    let (status, body) =
        send_request(world.at, &format!("POST {path} HTTP/1.1\r\n{head}\r\n\r\n")).await;
    assert_eq!((status, body.as_str()), (204, ""));
    assert!(checkpoints() > before);
}

/// Sends a delete with the parameters in its URL, and returns the status.
async fn delete(world: &World, parameters: &str) -> u16 {
    let path = "/api/v1/admin/tsdb/delete_series";
    let head = "Host: x\r\nConnection: close\r\nContent-Length: 0";
    send_request(world.at, &format!("POST {path}?{parameters} HTTP/1.1\r\n{head}\r\n\r\n")).await.0
}

#[tokio::test]
async fn matching_series_are_deleted_and_single_series_of_a_group_are_rejected() {
    let world = World::start().await;
    let path = "/api/v1/admin/tsdb/delete_series";
    assert_eq!(delete(&world, "match[]=sold%7Bshop=%22b%22%7D").await, 204);
    assert_eq!(world.data("/api/v1/label/shop/values").await, json!(["a"]));
    let calls = "match[]=llm_traces_span_metrics_calls_total";
    for (form, expected) in
        [(calls, "can only be deleted together"), ("start=1", "no match"), ("match[]=%7B", "")]
    {
        let (status, answer) = world.post(path, form).await;
        let error = answer["error"].as_str().unwrap_or_default();
        assert!(status == 400 && error.contains(expected), "{form}: {answer}");
    }
    assert_eq!(world.data("/api/v1/label/shop/values").await, json!(["a"]));
}

#[tokio::test]
async fn delete_keeps_the_spans_before_its_start_but_not_a_sample_at_its_start() {
    let world = World::start().await;
    // The window that ends at `start` has one span, the next has two, and the third has four.
    let start = world.now.as_secs() - 20;
    let mut spans = Vec::new();
    for (id, window) in [0_i64, 1, 1, 2, 2, 2, 2].into_iter().enumerate() {
        let ns = ((start + window) * 1_000_000_000 - 500_000_000).to_string();
        let id = format!("{:016x}", id + 1);
        spans.push(
            json!({ "spanId": id, "name": "pay", "startTimeUnixNano": ns, "endTimeUnixNano": ns }),
        );
    }
    let traces = json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": spans }] }] });
    let body = json_to_protobuf(Signal::Traces, traces.to_string().as_bytes()).unwrap().into();
    world.rig.edge.ingest(TraceRequest { tenant: Tenant::default(), body }).await.unwrap();
    let calls = "sum(increase(llm_traces_span_metrics_calls_total[5m]))";
    world.rig.values(&format!("{calls} == 7"), 1).await;

    let pay = "match[]=%7Bspan_name=%22pay%22%7D";
    assert_eq!(delete(&world, &format!("{pay}&start={start}&end={}", start + 1)).await, 204);
    assert_eq!(world.rig.values(calls, 1).await[0].1, 5.0);
    assert_eq!(delete(&world, pay).await, 204);
    assert_eq!(world.data("/api/v1/label/shop/values").await, json!(["a", "b"]));

    let at = format!("{}.{:03}", world.now.as_secs(), world.now.as_ms() % 1000);
    let one_sample = format!("match[]=%7Bshop=%22b%22%7D&start={at}&end={at}");
    assert_eq!(delete(&world, &one_sample).await, 204);
    assert_eq!(world.data("/api/v1/label/shop/values").await, json!(["a"]));
}

#[tokio::test]
async fn scrub_answers_once_all_rows_were_read() {
    let world = World::start().await;
    world.rig.store.checkpoint().await.unwrap();
    let (status, answer) = world.post("/api/v1/admin/tsdb/scrub", "").await;
    let data = &answer["data"];
    let failed = world.rig.store.failed_shards();
    assert!(failed.is_empty(), "{failed:?}");
    assert_eq!((status, &data["isDone"], &data["failedShards"]), (200, &json!(true), &json!(0)));
    assert_eq!(data["rows"], world.rig.store.metrics().scrubbed_rows.get());
    assert!(data["rows"].as_u64() > Some(4), "{answer}");
}

#[tokio::test]
async fn pages_of_other_origins_cannot_use_the_admin_api() {
    let world = World::start().await;
    let before = world.rig.store.metrics().checkpoints.get();
    for path in ["checkpoint", "scrub", "delete_series?match[]=up"] {
        let head = "Host: localhost\r\nOrigin: http://evil.example\r\nConnection: close";
        let request = format!(
            "POST /api/v1/admin/tsdb/{path} HTTP/1.1\r\n{head}\r\nContent-Length: 0\r\n\r\n"
        );
        let (status, body) = send_request(world.at, &request).await;
        assert!(status == 403 && body.contains("another origin"), "{path}: {status} {body}");
    }
    assert_eq!(world.rig.store.metrics().checkpoints.get(), before);
    assert_eq!(world.errors("origin"), 3.0);
}

#[tokio::test]
async fn errors_have_a_json_body_and_are_counted() {
    let world = World::start().await;
    let requests = [
        ("query?query=sum(", 400, "bad_data", "bad_data"),
        ("query", 400, "bad_data", "bad_data"),
        ("query?query=1&time=yesterday", 400, "bad_data", "bad_data"),
        ("query?query=1&timeout=-1", 400, "bad_data", "bad_data"),
        ("query?query=1&latency_offset=5", 400, "bad_data", "bad_data"),
        ("query?query=1&limit=x", 400, "bad_data", "bad_data"),
        ("query_range?query=1&start=0&end=60", 400, "bad_data", "bad_data"),
        ("query_range?query=1&start=0&end=60&step=0", 400, "bad_data", "bad_data"),
        ("query_range?query=1&start=0&end=11001&step=1", 400, "bad_data", "bad_data"),
        ("series", 400, "bad_data", "bad_data"),
        ("series?match[]=up[5m]", 400, "bad_data", "bad_data"),
        ("labels?start=20&end=10", 400, "bad_data", "bad_data"),
        ("label/U__/values", 400, "bad_data", "bad_data"),
        ("label/%ff/values", 400, "bad_data", "bad_data"),
        ("targets?state=x", 400, "bad_data", "bad_data"),
        ("status/tsdb?limit=0", 400, "bad_data", "bad_data"),
        ("query?query=sold%2Bon()sold", 422, "execution", "execution"),
        ("no/such", 404, "not_found", "not_found"),
    ];
    for (path, status, error_type, reason) in requests {
        let before = world.errors(reason);
        let (found, answer) = world.get(&format!("/api/v1/{path}")).await;
        assert_eq!((found, &answer["status"]), (status, &json!("error")), "{path}: {answer}");
        assert_eq!(answer["errorType"], error_type, "{path}");
        assert!(answer["error"].as_str().is_some_and(|text| !text.is_empty()), "{path}");
        assert_eq!(world.errors(reason), before + 1.0, "{path}");
    }
}

#[tokio::test]
async fn errors_name_the_parameter_as_in_prometheus() {
    let world = World::start().await;
    for (path, parameter, problem) in [
        ("query?query=sum(", "query", "parse error: "),
        ("query", "query", "parse error: "),
        ("query?query=no_such(up)", "query", "parse error: "),
        ("query?query=1&time=yesterday", "time", "cannot parse \"yesterday\""),
        ("query?query=1&timeout=x", "timeout", "cannot parse \"x\""),
        ("query_range?query=1&end=60&step=1", "start", "cannot parse \"\""),
        ("query_range?query=1&start=0&end=x&step=1", "end", "cannot parse \"x\""),
        ("query_range?query=1&start=60&end=0&step=1", "end", "end timestamp must not be before"),
        ("query_range?query=1&start=0&end=60&step=x", "step", "cannot parse \"x\""),
        ("query_range?query=1&start=0&end=60&step=0", "step", "zero or negative"),
        ("query_range?query=up[5m]&start=0&end=60&step=1", "query", "invalid expression type"),
        ("series?match[]=sum(", "match[]", "parse error: "),
    ] {
        let (_, answer) = world.get(&format!("/api/v1/{path}")).await;
        let error = answer["error"].as_str().unwrap();
        let expected = format!("invalid parameter \"{parameter}\": {problem}");
        assert!(error.starts_with(&expected), "{path}: {error}");
    }
    // This error is about several parameters, so it names none, as in Prometheus.
    let (_, answer) = world.get("/api/v1/query_range?query=1&start=0&end=11001&step=1").await;
    assert!(answer["error"].as_str().unwrap().starts_with("exceeded maximum"), "{answer}");
}

#[tokio::test]
async fn large_forms_and_wrong_methods_are_errors() {
    let world = World::start().await;
    let long = "x".repeat(tributary_model::Limit::FORM_BYTES.allowed + 1);
    let (status, answer) = world.post("/api/v1/query", &long).await;
    assert_eq!((status, &answer["errorType"]), (413, &json!("bad_data")));
    let (status, answer) = world.post("/api/v1/targets", "").await;
    assert_eq!((status, &answer["errorType"]), (405, &json!("bad_data")));
    assert_eq!((world.errors("too_large"), world.errors("method")), (1.0, 1.0));
}

#[tokio::test]
async fn query_ends_when_its_client_disconnects() {
    /// A source whose requests never end by themselves.
    #[derive(Default)]
    struct Waits {
        asked: Notify,
        ended: Arc<Notify>,
    }
    struct Ends(Arc<Notify>);
    impl Drop for Ends {
        fn drop(&mut self) {
            self.0.notify_one();
        }
    }
    #[async_trait::async_trait]
    impl SeriesSource for Waits {
        async fn select(&self, _: &Selection) -> Result<SeriesSet, SourceError> {
            let _ends = Ends(self.ended.clone());
            self.asked.notify_one();
            std::future::pending().await
        }
    }
    let mut world = World::start().await;
    let source = Arc::new(Waits::default());
    world.read_from(source.clone()).await;
    let mut client = TcpStream::connect(world.at).await.unwrap();
    client.write_all(b"GET /api/v1/query?query=up HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    source.asked.notified().await;
    drop(client);
    let ended = source.ended.notified();
    tokio::time::timeout(Duration::from_secs(20), ended).await.expect("the query went on");
}

#[tokio::test]
async fn stats_are_added_on_request() {
    let world = World::start().await;
    let time = world.now.as_secs() + 1;
    let path = format!("/api/v1/query?query=sum(sold)&time={time}");
    assert!(world.data(&path).await.get("stats").is_none());
    let data = world.data(&format!("{path}&stats=all")).await;
    assert_eq!(data["result"][0]["value"][1], "7", "{data}");
    let stats = &data["stats"];
    // The shards add up the two samples, and the engine gets only their sum.
    assert_eq!(stats["report"]["counts"]["samples"], 2, "{stats}");
    assert_eq!(stats["samples"]["totalQueryableSamples"], 1, "{stats}");
    assert!(stats["samples"]["peakSamples"].as_u64() >= Some(1), "{stats}");
    assert!(stats["timings"]["execTotalTime"].as_f64() > Some(0.0), "{stats}");
}

#[tokio::test]
async fn slow_queries_are_listed_with_their_outcomes_for_their_own_tenant() {
    struct Hangs;
    #[async_trait::async_trait]
    impl SeriesSource for Hangs {
        async fn select(&self, _: &Selection) -> Result<SeriesSet, SourceError> {
            std::future::pending().await
        }
    }
    let mut world = World::start().await;
    world.read_from(Arc::new(Hangs)).await;
    world.data("/api/v1/query?query=1&time=5").await;
    world.get("/api/v1/query?query=(").await;
    world.post("/api/v1/query_range", "query=up&start=1&end=2&step=1&timeout=50ms").await;

    let listed = world.data("/api/v1/status/slow_queries").await;
    let names = ["origin", "query", "startMs", "endMs", "stepMs", "outcome"];
    let queries = listed["queries"].as_array().unwrap();
    let fields: Vec<_> = queries.iter().map(|slow| json!(names.map(|name| &slow[name]))).collect();
    let expected = [
        json!(["/api/v1/query_range", "up", 1000, 2000, 1000, "timeout"]),
        json!(["/api/v1/query", "(", null, null, null, "bad_data"]),
        json!(["/api/v1/query", "1", null, 5000, null, "success"]),
    ];
    assert_eq!(fields, expected);
    assert!(listed["queries"][0]["report"]["seconds"].as_f64() >= Some(0.05), "{listed}");

    let other = Caller::new(Tenant::new("other").unwrap(), false);
    let router = routes(world.api.clone()).into_unguarded().layer(Extension(other));
    world.at = world.rig.serve(router).await;
    assert_eq!(world.data("/api/v1/status/slow_queries").await["queries"], json!([]));
}

#[tokio::test]
async fn slow_requests_without_promql_say_what_they_select() {
    let mut world = World::start().await;
    let source = Arc::new(world.rig.reader.query(Default::default()));
    world.read_from(source).await;
    world.data("/api/v1/labels").await;
    world.data("/api/v1/label/shop/values?match[]=sold&start=1&match[]=up&limit=5&other=x").await;
    assert_eq!(delete(&world, "match[]=sold").await, 204);

    let listed = world.data("/api/v1/status/slow_queries").await;
    let listed = listed["queries"].as_array().unwrap();
    let expected = [
        "/api/v1/admin/tsdb/delete_series?match[]=sold",
        "/api/v1/label/shop/values?match[]=sold&match[]=up&limit=5",
        "/api/v1/labels",
    ];
    assert_eq!(listed.iter().map(|slow| slow["query"].clone()).collect::<Vec<_>>(), expected);
    assert!(listed[0]["report"]["phases"]["delete"].is_number(), "{listed:?}");
}

#[tokio::test]
async fn panic_in_a_query_becomes_an_internal_error() {
    struct Panics;
    #[async_trait::async_trait]
    impl SeriesSource for Panics {
        async fn select(&self, _: &Selection) -> Result<SeriesSet, SourceError> {
            panic!("panic on purpose");
        }
    }
    let mut world = World::start().await;
    world.read_from(Arc::new(Panics)).await;
    for _ in 0..20 {
        // More queries than permits: a query that panics releases its permit.
        let (status, answer) = world.get("/api/v1/query?query=up").await;
        assert_eq!((status, &answer["errorType"]), (500, &json!("internal")));
    }
    assert_eq!(world.errors("internal"), 20.0);
}

#[tokio::test]
async fn a_request_above_a_limit_is_told_its_name_and_both_numbers() {
    let world = World::start().await;
    let selectors = |count, selector: &str| vec![format!("match[]={selector}"); count].join("&");
    let two_regexes = "{a=~%22a.%22,b=~%22b.%22}";
    for path in ["series", "labels", "admin/tsdb/delete_series"] {
        for (form, expected) in [
            (selectors(101, "a"), "101 selectors in a request exceed the limit selectors of 100"),
            (selectors(100, two_regexes), "exceed the limit regexes of 128"),
            (
                "a&".repeat(10_001),
                "10001 parameters in a request exceed the limit parameters of 10000",
            ),
        ] {
            let (status, answer) = world.post(&format!("/api/v1/{path}"), &form).await;
            assert!(
                status == 400 && answer["error"].as_str().unwrap().contains(expected),
                "{answer}"
            );
        }
    }
}

#[tokio::test]
async fn nothing_is_parsed_or_deleted_without_a_queue_slot() {
    let world = World::start().await;
    let _slots: Vec<_> =
        std::iter::from_fn(|| world.api.admission().take_queue_slot(&Tenant::default()).ok())
            .collect();
    for path in ["format_query", "parse_query", "query", "series", "admin/tsdb/delete_series"] {
        assert_eq!(
            world.post(&format!("/api/v1/{path}"), "query=(&match[]=(").await.0,
            503,
            "{path}"
        );
    }
    assert_eq!(get(world.at, "/health").await.0, 200);
}

#[tokio::test]
async fn a_tenant_is_told_what_was_rejected_of_its_own_data() {
    let world = World::start().await;
    let account = |name| world.rig.cluster.access().account(&Tenant::new(name).unwrap());
    account("default").reject("otlp_logs", 7, "");
    account("other").reject("otlp_profiles", 1, "");
    assert_eq!(world.data("/api/v1/status/rejections").await, json!({ "otlp_logs": 7 }));
}

#[tokio::test]
async fn requests_count_by_the_path_of_their_route() {
    let mut world = World::start().await;
    let (routes, counts) = RequestCounts::instrument(routes(world.api.clone()));
    world.at = world.rig.serve(routes.into_unguarded().layer(Extension(Caller::default()))).await;
    for path in
        ["/api/v1/label/shop/values", "/api/v1/label/job/values", "/api/v1/slos", "/no/such"]
    {
        world.get(path).await;
    }
    let counted = counts
        .collect()
        .into_iter()
        .map(|metric| (metric.labels[0].1.clone(), metric.samples()[0].value));
    let counted: Vec<_> = counted.filter(|(_, requests)| *requests > 0.0).collect();
    assert_eq!(
        json!(counted),
        json!([["/api/v1/label/{name}/values", 2.0], ["/api/v1/slos", 1.0], ["other", 1.0]])
    );
}
