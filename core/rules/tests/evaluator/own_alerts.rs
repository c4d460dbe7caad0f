//! The unit tests of the cluster's own alerts, which `promtool` can run too.

use tributary_rules::parse_file;
use tributary_rules::unit_test::TestFile;

const ALERTS: &str = include_str!("../../../../deploy/alerts/tributary.yml");
const TESTS: &str = include_str!("../../../../deploy/alerts/tributary_test.yml");
const OPERATIONS: &str = include_str!("../../../../docs/guides/operations.md");

async fn failures(alerts: &str, tests: &str) -> Vec<String> {
    let outcomes = TestFile::parse(tests)
        .expect("valid")
        .run(parse_file("alerts", alerts).expect("valid"))
        .await;
    outcomes.into_iter().flat_map(|outcome| outcome.failures).collect()
}

#[tokio::test]
async fn own_alerts_pass_their_tests_and_changed_ones_fail() {
    assert_eq!(failures(ALERTS, TESTS).await, [""; 0]);
    let (second_test, _) = TESTS.match_indices("\n  - name:").nth(1).expect("there are several");
    let changed = ALERTS.replace("severity: warning", "severity: ticket");
    assert_ne!(failures(&changed, &TESTS[..second_test]).await, [""; 0]);
}

#[test]
fn each_own_alert_has_a_section_for_operators() {
    for rule in parse_file("alerts", ALERTS).expect("valid").iter().flat_map(|group| &group.rules) {
        assert!(OPERATIONS.contains(&format!("# {}\n", rule.name)), "{}", rule.name);
    }
}
