use tributary_time::Timestamp;

use super::*;

const PERIOD: Period = Period { start: Timestamp::EPOCH, end: Timestamp::from_ms(1) };

/// `counts` gives the requests and the failures of each operation and region.
fn table(version: &str, counts: impl Fn(&str, &str) -> (u32, u32)) -> Table {
    let mut table = Table::new();
    for (operation, region) in
        ["Charge", "Refund", "List"].into_iter().flat_map(|name| [(name, "eu"), (name, "us")])
    {
        let (total, failures) = counts(operation, region);
        let version = if region == "eu" { version } else { "1" };
        let labels = Labels::from_pairs([
            ("span_name", operation),
            ("region", region),
            ("version", version),
        ]);
        let outcome = |code| Labels::from_pairs([("http_status_code", code)]);
        let counted = [(outcome("500"), 3.0), (outcome("503"), failures.into())].into();
        table.insert(labels, Requests { total: total.into(), sum_ms: 0.0, counted });
    }
    table
}

fn answer(kind: ChangeKind, now: &Table) -> Option<String> {
    let question = Question { kind, now: PERIOD, earlier: PERIOD, seen_share: 1.0 };
    question
        .answer([now, &table("1", |_, _| (3000, 6))], None, &Naming::default())
        .map(|cause| cause.text)
}

#[test]
fn failures_are_named_by_the_labels_that_hold_them() {
    let cause_text = |now| answer(ChangeKind::Failures, &now);
    let injected = |operation: &str, region: &str| {
        (3120, if (operation, region) == ("Charge", "eu") { 412 } else { 7 })
    };
    assert_eq!(
        cause_text(table("2", injected)).unwrap(),
        r#"99 % of the additional failures: region="eu", span_name="Charge", version="2", http_status_code="503": 412 of 3,120 requests, compared with 6 of 3,000"#
    );
    assert_eq!(
        cause_text(table("1", |_, _| (3000, 200))).unwrap(),
        r#"No label explains the additional failures, which have http_status_code="503": 1,200 of 18,000 requests, compared with 36 of 18,000"#
    );
    assert_eq!(cause_text(table("2", |_, _| (9000, 22))), None);
}

#[test]
fn a_small_part_that_has_always_failed_is_no_cause() {
    let usual =
        table(
            "1",
            |operation, region| {
                if (operation, region) == ("List", "eu") { (300, 100) } else { (90_000, 6) }
            },
        );
    let question =
        Question { kind: ChangeKind::Failures, seen_share: 1.0, now: PERIOD, earlier: PERIOD };
    assert!(question.answer([&usual, &usual], None, &Naming::default()).is_none());
}

#[test]
fn a_version_that_has_replaced_another_is_new() {
    let with_version = |version| {
        let counted = [(Labels::default(), 10.0)].into();
        let requests = Requests { total: 100.0, sum_ms: 0.0, counted };
        Table::from([(Labels::from_pairs([(VERSION, version)]), requests)])
    };
    assert_eq!(new_version(&with_version("2"), &with_version("1")), Some("2".into()));
    assert_eq!(new_version(&with_version("2"), &with_version("2")), None);
}

#[test]
fn a_version_that_began_at_the_end_of_the_earlier_period_is_a_cause() {
    let broken = |requests| {
        table("2", move |operation, region| {
            (requests, if (operation, region) == ("Charge", "eu") { requests / 2 } else { 0 })
        })
    };
    let mut earlier = broken(20);
    earlier.extend(table("1", |_, _| (3000, 6)));
    let question =
        Question { kind: ChangeKind::Failures, seen_share: 1.0, now: PERIOD, earlier: PERIOD };
    let cause = question.answer([&broken(3000), &earlier], None, &Naming::default()).unwrap();
    assert_eq!((cause.count, cause.requests), (1500.0, 3000.0));
}

#[test]
fn a_new_version_does_not_explain_traffic_but_a_region_does() {
    let cause_text = |now| answer(ChangeKind::Traffic, &now).unwrap();
    assert_eq!(
        cause_text(table("2", |_, _| (9000, 0))),
        "No label explains the additional requests: 54,000 requests, compared with 18,000"
    );
    assert_eq!(
        cause_text(table("2", |_, region| (if region == "us" { 10 } else { 3000 }, 0))),
        r#"100 % of the missing requests: region="us", version="1": 30 requests, compared with 9,000"#
    );
}
