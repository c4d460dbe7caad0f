//! The memory of all routes that read, on a node that has extreme data.

use std::net::SocketAddr;

use tributary_access::{Permission, Scope};
use tributary_http::{Methods, Route};
use tributary_model::{Signal, Tenant};
use tributary_prometheus::Version;
use tributary_receivers::serving::WRITE_PATHS;
use tributary_rules::{Author, FileChange};

use super::meter::{Findings, measure};
use super::node::{Node, send, until};
use super::otlp::{self, Protocol, SECOND_NS, Transport, recently_ns};
use super::{MIB, remote_write};

/// The native histogram of the spans of one operation, which change it twice an hour.
const LATENCY: &str = "llm_traces_span_metrics_latency_seconds{service_name='rare'}";
const INDEX_CACHE: &str = "tributary_store_index_cache_bytes";
const CHECKPOINTS: &str = "tributary_store_checkpoints_total";
const CHECKPOINT: &str = "/api/v1/admin/tsdb/checkpoint";
const SCRUB: &str = "/api/v1/admin/tsdb/scrub";
const DELETE: &str = "/api/v1/admin/tsdb/delete_series";
/// The scrubber holds one page of 64 rows at a time, however many clients wait for it.
const SCRUB_PAGE_BYTES: usize = 4 * MIB;

/// The parameters of a request, and whether it fits into `query.memory`.
type Case = (String, Outcome);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Answered,
    Refused,
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_takes_no_more_memory_than_is_charged_and_queries_stay_within_their_limit() {
    Node::run("", async |node| {
        load(node).await;
        // On a busy machine, the samples are no longer current when the last query runs.
        let now = recently_ns() / SECOND_NS + 2;
        let first = node
            .routes
            .iter()
            .filter(|(_, route)| ![CHECKPOINT, SCRUB, DELETE].contains(&route.path));
        // After the checkpoint, the queries read the tables in place of the head.
        let last = [CHECKPOINT, "/api/v1/query", SCRUB, DELETE]
            .map(|path| node.routes.iter().find(|(_, route)| route.path == path).unwrap());
        let mut findings = Findings::default();
        for &(address, route) in first.chain(last) {
            for case in cases(&route, now) {
                check(node, address, route, &case, &mut findings).await;
            }
        }
        findings.assert_none();
    })
    .await;
}

/// The most extreme requests to a route, for data that was loaded up to the second `now`.
fn cases(route: &Route, now: u64) -> Vec<Case> {
    use Outcome::{Answered, Refused};
    let answered = |parameters: &str| vec![(parameters.to_owned(), Answered)];
    let instant = |query: &str| format!("query={query}&time={}", now + 2);
    // 11,000 steps, in all of which the samples of `load` are current.
    let steps = format!("start={now}&end={}&step=0.01", now + 109);
    let day = format!("start={}&end={now}", now - 86_400);
    match route.path {
        "/api/v1/query" => vec![
            (instant("many"), Answered),
            (instant(&["many"; 4].join(" or ")), Answered),
            (instant("single"), Answered),
            (instant("count_over_time(wide[1h])"), Refused),
            (instant(&format!("{LATENCY}[1d]")), Refused),
            (instant(&format!("{LATENCY}[10m]")), Answered),
            (instant(&format!("sum_over_time({LATENCY}[1d])")), Answered),
            (instant("sum_over_time(exponentialHistogram_1[5m])"), Answered),
            (instant("sum_over_time((single * 2)[3s:1ms])"), Refused),
        ],
        "/api/v1/query_range" => vec![
            (format!("query=tiny&{steps}"), Answered),
            (format!("query=many&{steps}"), Refused),
            (format!("query=single&{steps}"), Refused),
            (format!("query=-single&{steps}"), Refused),
            (
                format!("query=sum(rate({LATENCY}[1d]))&start={}&end={now}&step=1", now - 10_000),
                Refused,
            ),
        ],
        "/api/v1/query_exemplars" => answered("query=many"),
        "/api/v1/series" | "/federate" => vec![
            ("match[]=many".into(), Answered),
            ("match[]={service_name='busy'}".into(), Refused),
        ],
        "/api/v1/labels" | "/api/v1/label/{name}/values" => answered("match[]=many"),
        "/api/v1/services" | "/api/v1/causes" | "/api/v1/incidents" => answered(""),
        "/api/v1/heatmap" => answered(&format!("{day}&step=600")),
        "/api/v1/status/tsdb" | "/api/v1/status/cardinality" => answered("limit=10000"),
        "/api/v1/format_query" | "/api/v1/parse_query" => {
            answered(&format!("query={}", ["a{b=~'.*c'}"; 100].join(" or ")))
        }
        // These need an OpenID provider, and read no data.
        "/auth/login" | "/auth/callback" | "/auth/refresh" | "/auth/logout" => Vec::new(),
        DELETE => answered("match[]=many"),
        "/metrics"
        | "/api/v1/metadata"
        | "/api/v1/rules"
        | "/api/v1/alerts"
        | "/api/v1/alertmanagers"
        | "/api/v1/slos"
        | "/api/v1/status/regions"
        | "/api/v1/status/templates"
        | "/api/v1/status/slow_queries"
        | "/api/v1/status/rejections" => answered(""),
        path => match route.permission {
            // The tests of the inputs have these.
            Some(Permission::Data(Scope::Write)) if WRITE_PATHS.contains(&path) => Vec::new(),
            // These read no data, and a tenant's rule files have a limit.
            Some(Permission::ReadRules | Permission::ChangeRules) => Vec::new(),
            Some(Permission::Data(_) | Permission::ReadTenants) => {
                panic!("{path} handles the data of tenants: add its most extreme requests here")
            }
            _ => answered(""),
        },
    }
}

async fn check(
    node: &Node,
    address: SocketAddr,
    route: Route,
    (parameters, expected): &Case,
    findings: &mut Findings,
) {
    let segment = if route.path.starts_with("/assets") { "editor.js" } else { "id" };
    let url = format!("http://{address}{}?{parameters}", route.path.replace("{name}", segment));
    let name = format!("{} {parameters:.100}", route.path);
    let mut store_bytes = if route.path == SCRUB { SCRUB_PAGE_BYTES } else { 0 };
    if route.path == CHECKPOINT {
        // The head has a limit of its own. A checkpoint builds its rows, its index and one batch.
        store_bytes = 4 * node.metric("tributary_store_head_bytes");
        findings.forbid_repeat();
    }
    // The largest responses also pass through compression and the cache of shared responses.
    let as_browser = [("accept-encoding", "gzip"), ("cache-control", "max-age=1")];
    let is_read = matches!(route.methods, Methods::Get | Methods::GetOrPost);
    let variants =
        if route.path == "/api/v1/query_range" && *expected == Outcome::Answered { 2 } else { 1 };
    for headers in [&[][..], &as_browser[..]].into_iter().take(variants) {
        let reply = loop {
            let mut request = if is_read { node.http1.get(&url) } else { node.http1.post(&url) };
            for (name, value) in headers {
                request = request.header(*name, *value);
            }
            let cached_bytes = node.metric(INDEX_CACHE);
            let checkpoints = node.metric(CHECKPOINTS);
            let (reply, peaks) = measure(send(request)).await;
            // The cache of the index has a limit of its own too.
            let cache_growth_bytes = node.metric(INDEX_CACHE).saturating_sub(cached_bytes);
            let extra_bytes = store_bytes + cache_growth_bytes;
            // On a busy machine, the head gets old enough for a checkpoint of its own accord.
            if ![CHECKPOINT, DELETE].contains(&route.path)
                && peaks.exceeds_allowance(extra_bytes)
                && finished_checkpoints(node).await > checkpoints
            {
                continue;
            }
            let peaks =
                peaks.with_kept_after(extra_bytes, async || node.await_delivery().await).await;
            if !findings.needs_repeat(&name, peaks, extra_bytes) {
                break reply;
            }
        };
        let is_expected = match expected {
            Outcome::Answered => reply.is_success && !reply.start.contains(r#""result":[]"#),
            Outcome::Refused => reply.status == 422,
        };
        if !is_expected {
            findings.add(format!("{name} should be {expected:?}: {reply:?}"));
        }
    }
}

/// Counts the checkpoints, including those that are under way: a scrub has to wait for them.
async fn finished_checkpoints(node: &Node) -> usize {
    send(node.http1.post(format!("http://{}{SCRUB}", node.api))).await;
    node.metric(CHECKPOINTS)
}

/// Gives the node many series, long labels, wide histograms and many alerts.
async fn load(node: &Node) {
    // Port 8889 has the totals of the spans since its first scrape.
    for (address, route) in node.routes.iter().filter(|(_, route)| route.path == "/metrics") {
        send(node.http1.get(format!("http://{address}{}", route.path))).await;
    }
    let now_ns = recently_ns();
    let rare = (0..200).map(|index| {
        let duration_ns = (1e6 * 1.1_f64.powi(index)).min(1e12) as u64;
        otlp::span("call", now_ns - (index as u64 % 48) * 1800 * SECOND_NS, duration_ns)
    });
    let busy = (0..1000).map(|index| otlp::span(&format!("{index:-<1000}"), now_ns, 1000));
    let transport = Transport { protocol: Protocol::Protobuf, is_compressed: false };
    let write =
        |content| remote_write::request(node, (node.api, WRITE_PATHS[0]), Version::One, &content);
    for request in [
        write(remote_write::wide_histograms("wide", 1500)),
        write(remote_write::many_series("many")),
        write(remote_write::tiny_values("tiny")),
        write(remote_write::wide_histograms("single", 1)),
        transport.request(node, Signal::Metrics, otlp::long_descriptions("described")),
        transport.request(node, Signal::Traces, otlp::spans("rare", rare)),
        transport.request(node, Signal::Traces, otlp::spans("busy", busy)),
        transport.request(node, Signal::Metrics, otlp::wide_delta("deltas")),
    ] {
        let reply = send(request).await;
        assert!(reply.is_success, "{reply:?}");
    }
    node.await_delivery().await;

    // The rule is evaluated once, for the start of its interval, so it names its time itself.
    let time = recently_ns() / SECOND_NS + 3;
    let rule = format!(r#"{{ alert: A, expr: 'many{{id=~"[2-5].*"}} @ {time}' }}"#);
    let text = format!("groups: [{{ name: g, interval: 1h, rules: [{rule}] }}]");
    let rules = &node.core.rules;
    let tenant = Tenant::default();
    rules
        .apply(&tenant, Author::Operator, vec![FileChange { name: "rules.yml".into(), text }])
        .await
        .unwrap();
    let has_alerts = || {
        let groups = rules.groups(&tenant);
        groups
            .iter()
            .filter_map(|group| group.state.for_rule(group.scheduled.group.rules.first()?))
            .inspect(|rule| assert_eq!(rule.error, None))
            .any(|rule| rule.alerts.len() == 444)
    };
    until("the alerts", has_alerts).await;
}
