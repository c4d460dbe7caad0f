use super::*;

/// Rules have recorded `requests` by service and region.
fn lineage(query: &str) -> Lineage {
    let mut recorded = |matchers: &[Matcher]| {
        let rule = "sum by (service, region) (rate(calls{kind='server'}[5m]))";
        let requests = Lineage::from_query(rule, &mut |_| None).unwrap().selected_by(matchers);
        (matchers[0].value() == "requests").then_some(requests)
    };
    Lineage::from_query(query, &mut recorded).unwrap()
}

fn can_mislead(query: &str) -> bool {
    lineage(query).sources.iter().any(|source| source.can_mislead)
}

#[test]
fn missing_data_cannot_cause_an_alert_on_too_much() {
    for query in [
        "sum(rate(errors[5m])) > 0",
        "0 < sum(increase(errors[5m]))",
        "sum(rate(errors[5m])) != 0",
        "sum(rate(errors[5m])) / sum(rate(calls[5m])) > 0.05",
        "sum(rate(errors[5m])) > 0.05 * sum(rate(calls[5m]))",
        "sum(rate(good[5m])) / sum(rate(calls[5m])) < 0.99",
        "100 * (1 - sum(rate(good[5m])) / sum(rate(calls[5m]))) > 1",
        "sum(rate(calls[5m])) - sum(rate(calls{code='200'}[5m])) > 10",
        "histogram_quantile(0.99, sum by (le) (rate(latency_bucket[5m]))) > 1000",
        "sum(rate(calls[5m])) > 2 * sum(rate(calls[5m] offset 1d))",
        "up == 0",
        "count(up == 0) > 2",
        "avg_over_time(disk_used[1m]) > 0.9 and on () hour() > 8 < 18",
        "predict_linear(disk_free[1h], 3600) < 0",
        "topk(3, clamp(round(requests), 0, 9)) > 5",
        "max_over_time(requests[1h:1m]) > 100",
    ] {
        assert!(!can_mislead(query), "{query}");
    }
}

#[test]
fn missing_data_can_cause_an_alert_on_too_little() {
    for query in [
        "sum(rate(calls[5m])) < 1",
        "1 > sum(rate(calls[5m]))",
        "-sum(rate(calls[5m])) > -1",
        "increase(jobs[1h]) == 0",
        "absent(up{job='api'})",
        "absent_over_time(up[5m])",
        "count(up == 1) < 3",
        "(max(up) or vector(0)) == 0",
        "up offset 1h unless up",
        "sum(rate(calls[5m])) / sum(rate(calls[1h])) < 0.5",
        "requests < 0.5 * requests offset 1d",
        "requests < 0.5 * avg_over_time(requests[1h])",
        "1 - avg by (instance) (rate(cpu_idle[5m])) > 0.9",
        "sum(rate(calls{region='plant'}[5m])) / sum(rate(calls[5m])) < 0.1",
        "sum(rate(produced[5m])) - sum(rate(consumed[5m])) > 10",
        "time() - last_success > 3600",
        "sum(rate(calls[5m]) < bool 1) > 0",
        "abs(delta(requests[10m])) > 50",
    ] {
        assert!(can_mislead(query), "{query}");
    }
}

#[test]
fn result_names_the_series_from_which_it_is_made() {
    let result = Labels::from_pairs([("region", "eu"), ("service", "pay")]);
    for (query, expected) in [
        ("rate(a[5m]) > 0", "a region service"),
        ("sum by (region) (a) or sum without (region) (b)", "a region, b service"),
        ("a / on (region) group_left sum by (region) (b)", "a region service, b region"),
        ("a * on (service) group_left (region) b", "a service, b service"),
        ("a > scalar(b)", "a region service, b"),
        ("a unless on (service) b", "a region service, b service"),
        ("topk by (region) (1, a)", "a region"),
        ("label_replace(a, 'region', 'eu', '', '')", "a service"),
        ("absent(a)", "a"),
        ("sum by (service) (requests{region='us', slo='x'})", "calls server us service"),
    ] {
        let found: Vec<_> = lineage(query)
            .sources
            .iter()
            .map(|source| {
                let values = source.matchers.iter().map(Matcher::value);
                let shared = source.shared_labels(&result).map(|(name, _)| name);
                values.chain(shared).collect::<Vec<_>>().join(" ")
            })
            .collect();
        assert_eq!(found.join(", "), expected, "{query}");
    }
}

#[test]
fn too_many_sources_become_one_with_the_labels_that_all_share() {
    let queries =
        (0..=MAX_SOURCES).map(|number| format!("sum by (service, l{number}) (m{number})"));
    let union = Lineage::union_of(queries.map(|query| lineage(&query)));
    assert!(union.sources.len() <= MAX_SOURCES);
    assert!(union.sources[0].matchers.is_empty());
    assert_eq!(union.sources[0].shared, Grouping::By(vec!["service".into()]));
}

#[test]
fn only_a_low_rate_that_causes_a_result_counts_as_tested() {
    for (query, is_tested) in [
        ("rate(calls[5m]) == 0", true),
        ("1 > max(requests)", true),
        ("requests < 0.5 * requests offset 1d", true),
        ("avg_over_time(requests[10m]) == 0 unless on () maintenance", true),
        ("up == 0", false),
        ("requests > 100", false),
        ("requests == 5", false),
        ("sum(rate(good[5m])) / sum(rate(calls[5m])) < 0.99", false),
        ("absent(requests)", false),
        ("up unless on () requests == 0", false),
    ] {
        let sources = lineage(query).sources;
        assert_eq!(
            sources.iter().any(|source| source.is_tested_for_being_low),
            is_tested,
            "{query}"
        );
    }
}
