//! The plans of some queries, as text.

use expect_test::expect;
use tributary_time::Timestamp;

use super::Optimization;
use crate::{Engine, Options, Steps};

fn plans(options: Options, queries: &[&str]) -> String {
    let engine = Engine::new(options);
    let mut text = String::new();
    for query in queries {
        text += &format!("# {query}\n");
        match engine.plan(query, Steps::instant(Timestamp::EPOCH)) {
            Ok(plan) => text.extend(plan.iter().map(|step| {
                let number = step.scan.map(|number| format!("  [{number}]")).unwrap_or_default();
                format!("{}{}{number}\n", "  ".repeat(step.depth), step.text)
            })),
            Err(error) => text += &format!("{error}\n"),
        }
    }
    text
}

const QUERIES: [&str; 9] = [
    r#"sum by (b, a) ((rate(x{c=~"d|e"}[5m]))) / on (a) group_left max(-y offset 1h)"#,
    "topk(5, sum by (a) (increase(x[1d]))) > 2 * time()",
    "histogram_quantile(99 / 100, sum by (le) (rate(x[5m] @ 60)))",
    "histogram_quantile(scalar(q), sum by (le) (rate(x[5m])))",
    "sum(max(a)) + group(a) + sum(max(a))",
    "sum(quantile_over_time(0.5, avg(a)[1h:5m] offset -1m))",
    "absent_over_time(a[1h]) or predict_linear(a[1h], 60)",
    "a[5m]",
    "sum(rate(a[5m])) / sum(rate(b[5m])) < 1 or sum(rate(a[5m])) / sum(rate(a[5m] offset 1d)) < 1",
];

#[test]
fn rules_move_operations_into_scans() {
    expect![[r##"
        # sum by (b, a) ((rate(x{c=~"d|e"}[5m]))) / on (a) group_left max(-y offset 1h)
        / on (a) group_left ()
          scan sum by (a, b) (rate(x{c=~"d|e"}[5m]))  [1]
          max
            negate
              scan y offset 1h  [2]
        # topk(5, sum by (a) (increase(x[1d]))) > 2 * time()
        >
          topk
            5
            scan sum by (a) (increase(x[1d])), for topk 5  [1]
          *
            2
            time
        # histogram_quantile(99 / 100, sum by (le) (rate(x[5m] @ 60)))
        scan histogram_quantile(0.99, sum by (le) (rate(x[5m] @ 60)))  [1]
        # histogram_quantile(scalar(q), sum by (le) (rate(x[5m])))
        histogram_quantile
          scalar
            scan q  [1]
          scan sum by (le) (rate(x[5m]))  [2]
        # sum(max(a)) + group(a) + sum(max(a))
        +
          +
            sum
              scan max (a)  [1]
            group
              scan count (a)  [2]
          sum
            scan max (a)  [1]
        # sum(quantile_over_time(0.5, avg(a)[1h:5m] offset -1m))
        sum
          quantile_over_time(subquery[1h:5m] offset -1m)
            scan avg (a)  [1]
            0.5
        # absent_over_time(a[1h]) or predict_linear(a[1h], 60)
        or
          absent
            scan last_over_time(a[1h])  [1]
          scan predict_linear(a[1h]), as samples  [2]
            60
        # a[5m]
        scan a[5m], as samples  [1]
        # sum(rate(a[5m])) / sum(rate(b[5m])) < 1 or sum(rate(a[5m])) / sum(rate(a[5m] offset 1d)) < 1
        or
          <
            /
              scan sum (rate(a[5m]))  [1]
              scan sum (rate(b[5m]))  [2]
            1
          <
            /
              scan sum (rate(a[5m])), with silent series  [3]
              scan sum (rate(a[5m] offset 1d))  [4]
            1
    "##]]
    .assert_eq(&plans(Options::default(), &QUERIES));
}

#[test]
fn without_optimizations_a_scan_has_only_what_defines_the_result() {
    let options =
        Options { disabled_optimizations: Optimization::ALL.into(), ..Options::default() };
    expect![[r##"
        # sum by (b, a) ((rate(x{c=~"d|e"}[5m]))) / on (a) group_left max(-y offset 1h)
        / on (a) group_left ()
          sum by (a, b)
            scan rate(x{c=~"d|e"}[5m])  [1]
          max
            negate
              scan y offset 1h, as samples  [2]
        # topk(5, sum by (a) (increase(x[1d]))) > 2 * time()
        >
          topk
            5
            sum by (a)
              scan increase(x[1d])  [1]
          *
            2
            time
        # histogram_quantile(99 / 100, sum by (le) (rate(x[5m] @ 60)))
        scan histogram_quantile(0.99, sum by (le) (rate(x[5m] @ 60))), as histograms  [1]
    "##]]
    .assert_eq(&plans(options, &QUERIES[..3]));
}

#[test]
fn unsupported_features_are_rejected_by_name() {
    let queries = [
        r#"sort_by_label(a, "b")"#,
        "limitk(1, a)",
        "a + fill(0) b",
        r#"{a="1" or b="2"}"#,
        "rate(a[0])",
    ];
    expect![[r##"
        # sort_by_label(a, "b")
        function sort_by_label is not supported yet
        # limitk(1, a)
        aggregation limitk is not supported yet
        # a + fill(0) b
        fill is not supported yet
        # {a="1" or b="2"}
        "or" between label matchers is not supported yet
        # rate(a[0])
        parse error: duration must be greater than 0
    "##]]
    .assert_eq(&plans(Options::default(), &queries));
}
