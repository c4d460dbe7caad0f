//! Tests of configuration files and of the errors for invalid ones.

use tributary_model::Duration;

use super::*;

fn parse(text: &str) -> Result<Config, String> {
    Config::parse(Path::new("t.yaml"), text).map_err(|error| error.to_string())
}

fn parse_error(text: &str) -> String {
    let error = parse(text).expect_err(text);
    error.strip_prefix("configuration file t.yaml: ").expect("names the file").to_owned()
}

const WHOLE: &str = r#"
memory: 50%
edge:
  window: 5s
  grace: 1s
  histogram:
    bounds: [2ms, 4ms, 1400ms, 2s]
  dimensions: [http.request.method, http.route]
  external_labels: { region: eu-1, number: 7, "quoted": "a \"b\": c" }
  max_span_age: 1d
  max_span_ahead: 1m
  dedup: { window: 5m }
  label_sets: { limit: 5000, idle: 2h }
  journal: { max_size: 2GiB }
receivers:
  max_request_size: 8MiB
  max_connections: 100
  read_timeout: 1s
  idle_timeout: 3s
  max_connection_age: 1h
  cors:
    allowed_origins: ["https://*.example.com"]
    allowed_headers: [x-scope]
    max_age: 1m
store:
  retention: { raw: 30d, minutes: 60d, hours: 3660d }
log: { format: json, level: debug }
"#;

#[test]
fn a_whole_file_is_read() {
    let config = parse(WHOLE).expect("is valid");
    let Edge { window, histogram, external_labels, .. } = &config.edge;
    assert_eq!(*window, Duration::seconds(5));
    assert_eq!(histogram.bounds[2], Duration::ms(1400));
    assert_eq!(external_labels["number"], "7");
    assert_eq!(external_labels["quoted"], "a \"b\": c");
    assert_eq!(config.memory, Memory::Percent(50));
    assert_eq!(config.receivers.cors.allowed_origins, ["https://*.example.com"]);
    assert_eq!(config.store.retention.hours, Duration::days(3660));
    assert_eq!((config.log.format, config.log.level), (Format::Json, Level::Debug));
}

#[test]
fn numbers_and_booleans_may_be_in_quotes() {
    let quoted = "store: { shards: '8' }\nlisten: { tls: { insecure: \"true\" } }";
    let plain =
        parse("store: { shards: 8 }\nlisten: { tls: { insecure: true } }").expect("is valid");
    assert_eq!(parse(quoted), Ok(plain));
}

#[test]
fn printed_configuration_can_be_parsed_again() {
    for config in [Config::default(), parse(WHOLE).expect("is valid")] {
        let yaml = config.to_yaml();
        assert_eq!(parse(&yaml).as_ref(), Ok(&config), "{yaml}");
    }
    assert_ne!(parse(WHOLE), Ok(Config::default()));
}

#[test]
fn missing_fields_have_their_defaults() {
    for text in ["", "# nothing\n", "{}", "edge: {}\n", "log: {}\nreceivers:\n  cors: {}\n"] {
        assert_eq!(parse(text), Ok(Config::default()), "{text}");
    }
    let one = parse("edge:\n  label_sets:\n    limit: 5\n").expect("is valid");
    assert_eq!(one.edge.label_sets.idle, GroupLimits::default().idle);
}

#[test]
fn error_for_an_unknown_field_has_its_line_and_the_known_fields() {
    assert_eq!(
        parse_error("edge:\n  window: 10s\n  histogram:\n    bucket: [1s]\n"),
        "line 4: edge.histogram.bucket: there is no such field; edge.histogram has bounds"
    );
    assert_eq!(
        parse_error("logs: {}\n"),
        "line 1: logs: there is no such field; the file has span_metric_names, memory, listen, oidc, edge, local_copy, receivers, sources, destinations, forwarding, store, backup, query, rules, remote_write, parquet_export, web_ui, link, cluster, kubernetes, log"
    );
}

#[test]
fn error_for_a_wrong_type_has_the_line_and_the_field() {
    let duration = "a duration, such as 500ms, 30s, 5m, 1h30m or 7d";
    for (text, error) in [
        (
            "edge:\n  histogram:\n    bounds: [1ms, 2ms,\n      3ms, 4]\n",
            format!("line 4: edge.histogram.bounds[3]: string \"4\" is not accepted; give {duration}"),
        ),
        (
            "edge:\n  grace: soon\n",
            format!("line 2: edge.grace: string \"soon\" is not accepted; give {duration}"),
        ),
        (
            "receivers: { max_request_size: 64MB }\n",
            "line 1: receivers.max_request_size: string \"64MB\" is not accepted; give a size: a whole number of \
             bytes, or one with KiB, MiB, GiB or TiB, as in 64MiB"
                .to_owned(),
        ),
        (
            "memory: half\n",
            "line 1: memory: string \"half\" is not accepted; give auto, a size such as 8GiB, or a \
             percentage such as 50%"
                .to_owned(),
        ),
        (
            "log:\n  format: xml\n",
            "line 2: log.format: xml is not accepted; give text or json".to_owned(),
        ),
    ] {
        assert_eq!(parse_error(text), error);
    }
}

#[test]
fn error_for_malformed_yaml_has_the_line() {
    let section = "edge: give a section: its fields, indented, or {} for the defaults";
    let number = "line 1: receivers.max_connections: give a whole number";
    for (text, error) in [
        ("edge: {\n", "line 1: edge: unclosed bracket '{'"),
        (
            "edge:\n\twindow: 10s\n",
            "line 2: tabs disallowed within this context (block indentation)",
        ),
        ("edge:\n  window: 10s\n  window: 5s\n", "line 3: edge: window is there twice"),
        ("edge: 5\n", &format!("line 1: {section}")),
        ("edge:\n", &format!("line 1: {section}")),
        ("edge:\n  dimensions: a\n", "line 2: edge.dimensions: give a list, as in [a, b]"),
        ("edge:\n  window: [1s]\n", "line 2: edge.window: give one value"),
        ("edge:\n  window:\n", "line 2: edge.window: give a value, or leave the field out"),
        ("receivers: { max_connections: many }\n", number),
        ("receivers: { max_connections: -1 }\n", number),
        ("- edge\n", "line 1: give a section: its fields, indented, or {} for the defaults"),
        ("{}\n---\n{}\n", "line 3: only single YAML document expected but multiple found"),
    ] {
        assert_eq!(parse_error(text), error, "{text:?}");
    }
}

#[test]
fn error_for_an_invalid_value_says_what_is_accepted() {
    for (text, path, accepted) in [
        ("edge: { window: 7s }", "edge.window: 7s", "divides a day"),
        ("parquet_export: { url: /mnt/table }", "parquet_export.url: /mnt/table", "file:///folder"),
        ("edge: { window: 2m }", "edge.window: 2m", "from 1s to 1m"),
        ("edge: { window: 0s }", "edge.window: 0s", "from 1s"),
        ("edge: { window: 1171875us }", "edge.window: 1171875us", "divides a day"),
        ("edge: { window: 30s, grace: 31s }", "edge.grace: 31s", "from 0s to 30s"),
        (
            "edge: { histogram: { bounds: [] } }",
            "edge.histogram.bounds: 0 entries",
            "from 1 to 1024",
        ),
        (
            "edge: { histogram: { bounds: [2ms, 1ms] } }",
            "edge.histogram.bounds[1]: 1ms",
            "more than 2ms",
        ),
        ("edge: { histogram: { bounds: [0ms] } }", "edge.histogram.bounds[0]: 0s", "more than 0s"),
        ("edge: { dimensions: [\"\"] }", "edge.dimensions[0]: \"\"", "1 to 255 bytes"),
        ("edge: { dimensions: [a, b, a] }", "edge.dimensions[2]: \"a\"", "once"),
        ("edge: { external_labels: { a.b: c } }", "edge.external_labels.a.b: \"a.b\"", "letters"),
        ("edge: { external_labels: { le: c } }", "edge.external_labels.le: \"le\"", "not le"),
        ("edge: { external_labels: { __a: c } }", "edge.external_labels.__a: \"__a\"", "two _"),
        ("edge: { external_labels: { a: \"\" } }", "edge.external_labels.a: \"\"", "1 to 255"),
        ("edge: { max_span_age: 1s }", "edge.max_span_age: 1s", "from 1m to 3660d"),
        ("edge: { max_span_ahead: 2d }", "edge.max_span_ahead: 2d", "to 1d"),
        ("edge: { dedup: { window: 2d } }", "edge.dedup.window: 2d", "to 1d"),
        ("edge: { label_sets: { idle: 1s } }", "edge.label_sets.idle: 1s", "from 1m"),
        ("edge: { journal: { max_size: 1MiB } }", "edge.journal.max_size: 1MiB", "from 16MiB"),
        ("memory: 1MiB", "memory: 1MiB", "from 128MiB"),
        ("memory: 101%", "memory: 101%", "from 1% to 100%"),
        ("query: { memory: 1MiB }", "query.memory: 1MiB", "from 16MiB"),
        (
            "receivers: { max_request_size: 1KiB }",
            "receivers.max_request_size: 1KiB",
            "from 64KiB to 1GiB",
        ),
        ("receivers: { max_connections: 0 }", "receivers.max_connections: 0", "from 1 to 1000000"),
        ("receivers: { read_timeout: 0s }", "receivers.read_timeout: 0s", "from 100ms to 1h"),
        ("receivers: { idle_timeout: 0s }", "receivers.idle_timeout: 0s", "from 1s to 1d"),
        (
            "receivers: { max_connection_age: 0s }",
            "receivers.max_connection_age: 0s",
            "from 1s to 366d",
        ),
        (
            "receivers: { cors: { allowed_origins: [example.com] } }",
            "receivers.cors.allowed_origins[0]: \"example.com\"",
            "https://",
        ),
        (
            "receivers: { cors: { allowed_headers: [\"a b\"] } }",
            "receivers.cors.allowed_headers[0]: \"a b\"",
            "the name of a header",
        ),
        ("store: { retention: { raw: 1h } }", "store.retention.raw: 1h", "from 1d to 36600d"),
        (
            "store: { retention: { raw: 30d, minutes: 7d } }",
            "store.retention.minutes: 7d",
            "0s, or from 30d, as raw has it",
        ),
        (
            "store: { retention: { minutes: 400d, hours: 399d } }",
            "store.retention.hours: 399d",
            "0s, or from 400d, as minutes has it",
        ),
        ("receivers: { cors: { max_age: 2d } }", "receivers.cors.max_age: 2d", "to 1d"),
    ] {
        let error = parse_error(text);
        assert!(error.contains(path) && error.contains(accepted), "{text}: {error}");
        assert!(error.starts_with("line 1: ") || error.starts_with(path), "{text}: {error}");
    }
}

#[test]
fn single_sign_on_needs_an_external_url_with_tls() {
    let oidc = "oidc: { issuer: 'https://a', client_id: a, groups: { a: { operator: full } } }";
    let plain = "web_ui: { external_url: 'http://b' }";
    assert!(parse(plain).is_ok());
    assert!(parse_error(oidc).contains("web_ui.external_url: empty"));
    assert!(parse_error(&format!("{oidc}\n{plain}")).contains("a URL without TLS"));
}

#[test]
fn all_invalid_values_are_reported_together() {
    assert_eq!(
        parse_error("edge:\n  window: 7s\n  histogram:\n    bounds: [4ms,\n      2ms]\n"),
        "\n  line 2: edge.window: 7s is not accepted; give a duration from 1s to 1m that divides a \
         day, such as 5s, 10s or 30s\
         \n  line 5: edge.histogram.bounds[1]: 2ms is not accepted; give more than 4ms: bounds ascend"
    );
}

#[test]
fn error_for_a_missing_file_has_its_name() {
    let error = Config::load(Path::new("/no/such.yaml")).expect_err("does not exist").to_string();
    assert!(error.starts_with("configuration file /no/such.yaml: "), "{error}");
}

/// The reference.
const DOCS: &str = include_str!("../../../docs/reference/configuration.md");

#[test]
fn the_reference_holds_the_defaults_as_they_are_printed() {
    let (before, rest) = DOCS.split_once("```yaml\n").expect("has a block");
    let (_, after) = rest.split_once("```\n").expect("has an end");
    let expected = format!("{before}```yaml\n{}```\n{after}", Config::default().to_yaml());
    expect_test::expect_file!["../../../docs/reference/configuration.md"].assert_eq(&expected);
}
