//! Rules that do not keep their interval.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tributary_rules::Options;

use crate::world::World;

#[tokio::test(start_paused = true)]
async fn slow_rules_are_a_warning_and_an_alert_until_they_keep_up_again() {
    static IS_SLOW: AtomicBool = AtomicBool::new(false);
    let options = Options {
        wrap_query: |query, _| {
            Box::pin(async move {
                if IS_SLOW.load(Relaxed) {
                    tokio::time::sleep(Duration::from_secs(15)).await;
                }
                query.await;
            })
        },
        ..Options::default()
    };
    let group = "{ name: g, interval: 10s, rules: [{ record: one, expr: 1 }] }";
    let world = World::with_options(group, options).await;
    let warnings = || world.core.rules.health().warnings;
    world.until(300).await;
    assert_eq!((warnings(), world.pages()), Default::default());

    IS_SLOW.store(true, Relaxed);
    world.until(600).await;
    let [warning] = &warnings()[..] else { panic!("{:?}", warnings()) };
    assert!(warning.contains(r#"tenant default come late: the rule group "g""#), "{warning}");
    assert!(world.pages().contains("firing TributaryRulesBehind"), "{}", world.pages());
    assert!(!world.pages().contains("resolved"), "{}", world.pages());

    IS_SLOW.store(false, Relaxed);
    world.until(1000).await;
    assert_eq!(warnings(), [""; 0]);
    assert!(world.pages().contains("resolved TributaryRulesBehind"), "{}", world.pages());
}
