use expect_test::expect;

use super::*;

fn converted(text: &str) -> String {
    let args =
        CollectorArgs { file: "".into(), tenant: "shop".into(), connector: None, out: "".into() };
    let conversion = convert(text, &args).unwrap();
    let notes = conversion
        .notes
        .iter()
        .map(|((line, text), effect)| format!("{line} {effect:?}: {text:.50}\n"));
    format!("{}---\n{}", conversion.files().unwrap().join("---\n"), notes.collect::<String>())
}

#[test]
fn a_collector_becomes_a_tenant_and_an_edge() {
    let text = r#"
receivers:
  otlp: { protocols: { grpc: { endpoint: "0.0.0.0:4317" }, http: { endpoint: "${env:ADDRESS}" } } }
  zipkin:
processors:
  batch:
  transform:
    trace_statements:
      - replace_pattern(span.name, "/(\\d+)/(\\w+)", "/{id}/$$2")
      - replace_match(span.name, "GET /a/*", "GET /a/{x}")
      - delete_key(span.attributes, "card")
      - set(span.attributes["tier"], "gold") where span.name == "x"
  filter:
    traces:
      span:
        - kind == SPAN_KIND_INTERNAL or IsMatch(name, "^GET /health") and attributes["probe"] != nil
        - end_time_unix_nano - start_time_unix_nano < 1000
  tail_sampling:
    policies:
      - { name: a, type: probabilistic, probabilistic: { sampling_percentage: 10 } }
      - { name: b, type: status_code, status_code: { status_codes: [ERROR] } }
connectors:
  forward:
  span_metrics:
    namespace: span.metrics
    histogram: { unit: s, explicit: { buckets: [100us, 2.5ms, 1s] } }
    dimensions: [{ name: tier, default: free }, { name: http.method }, { glob: "db.*" }]
    exclude_dimensions: [span.kind]
exporters:
  otlp/jaeger: { endpoint: "jaeger:4317", tls: { insecure: true }, headers: { key: "${KEY}" } }
  otlphttp/vendor: { endpoint: "https://vendor.example.com" }
  prometheus: { namespace: otel }
service:
  pipelines:
    traces: { receivers: [otlp, zipkin], processors: [batch], exporters: [forward] }
    traces/counted: { receivers: [forward], processors: [transform, filter], exporters: [span_metrics, otlphttp/vendor] }
    traces/kept: { receivers: [forward], processors: [tail_sampling], exporters: [otlp/jaeger] }
    metrics: { receivers: [span_metrics], exporters: [prometheus] }
"#;
    expect![[r#"
        name: shop
        metrics:
          names:
            namespaces:
            - otel_span_metrics
            listed:
            - otel_span_metrics_duration_seconds
          dimensions:
          - name: tier
            default: free
          - name: http.method
          - glob: db.*
          exclude_dimensions:
          - span.kind
          histogram:
            bounds:
            - 100us
            - 2500us
            - 1s
          replace:
          - pattern: /(\d+)/(\w+)
            with: /{id}/$2
          - pattern: ^GET /a/.*$
            with: GET /a/{x}
          drop:
          - span_kind: SPAN_KIND_INTERNAL
          - span_name: .*(?:^GET /health).*
            attributes:
              probe: .+
          templates: propose
        tail_sampling:
          policies:
          - errors: true
            keep: 100%
          - keep: 10%
          wait: 5m
          exemplars: true
        ---
        destinations:
          otlp-jaeger:
            endpoint: http://jaeger:4317
            headers:
              key: ${env:KEY}
            sampled: true
            signals:
            - traces
        listen:
          otlp_grpc: 0.0.0.0:4317
        ---
        3 Other: ${env:ADDRESS} depends on the environment: write i
        4 Other: the receiver zipkin: keep it in a Collector that s
        11 OnSpanMetrics: general OTTL: keep it in a Collector that sends to
        12 OnSpanMetrics: general OTTL: keep it in a Collector that sends to
        17 OnSpanMetrics: this condition is no filter of metrics.drop: keep 
        31 Other: the exporter otlphttp/vendor, for traces: without 
        32 Other: the exporter prometheus, for metrics: Tributary st
    "#]]
    .assert_eq(&converted(text));
}

#[test]
fn lines_are_those_of_the_resource_around_a_configuration() {
    let text = "kind: OpenTelemetryCollector\nspec:\n  config: |\n    connectors:\n      spanmetrics:\n        events: { enabled: true }\n";
    assert!(converted(text).contains("6 OnSpanMetrics: events"), "{}", converted(text));
}

#[test]
fn a_condition_that_would_be_changed_is_not_converted() {
    for condition in [
        r#"name != "a""#,
        r#"not IsMatch(name, "a")"#,
        r#"(name == "a" or name == "b") and kind == SPAN_KIND_CLIENT"#,
        r#"IsMatch(name, "a") and IsMatch(name, "b")"#,
        r#"attributes["a"] == attributes["b"]"#,
        r#"attributes["code"] >= 500"#,
        r#"IsMatch(attributes["a"], ".*")"#,
        r#"attributes["a"] == """#,
        "kind == 2",
        "",
    ] {
        assert_eq!(ottl::filters(condition), None, "{condition}");
    }
    assert!(
        ottl::statement(r#"replace_pattern(name, "a", "b") where IsMatch(name, "c")"#).is_none()
    );
}
