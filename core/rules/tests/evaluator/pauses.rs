//! Rules that an operator pauses, and rules that crash the core.

use tributary_model::Tenant;
use tributary_rules::{Author, FileChange, Options};

use crate::world::World;

const GROUP: &str = "{ name: g, interval: 10s, rules: [{ record: one, expr: vector(1) }, \
                     { alert: A, expr: one, for: 50s }] }";
const BUILT_IN: &str =
    "groups: [{ name: built-in, interval: 10s, rules: [{ record: alive, expr: vector(1) }] }]";

fn pauses(world: &World) -> Vec<String> {
    world.core.rules.pauses(&Tenant::default())
}

async fn last_time(world: &World, metric: &str) -> i64 {
    world.samples(metric).await.last().expect("it was recorded").0
}

#[tokio::test(start_paused = true)]
async fn resumed_rules_skip_no_timestamp_and_keep_their_pending_alerts() {
    let world = World::with(GROUP).await;
    let rules = &world.core.rules;
    world.until(35).await;
    rules.pause(&Tenant::default(), false).await.unwrap();
    world.until(105).await;
    assert_eq!((last_time(&world, "one").await, &*world.pages()), (30, ""));
    assert!(matches!(&pauses(&world)[..], [only] if only.contains("by an operator")));
    assert_eq!(rules.unreadable(&Tenant::default()), [""; 0]);

    assert!(rules.resume(&Tenant::default()).await.unwrap());
    world.until(125).await;
    let expected: Vec<_> = (0..=120).step_by(10).map(|at| (at, Some(1.0))).collect();
    assert_eq!(world.samples("one").await, expected);
    assert!(matches!(world.notified()[..], [(50, None, _)]));
    assert!(!rules.resume(&Tenant::default()).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn changes_of_paused_rules_are_checked_and_do_not_resume_them() {
    let world = World::with(GROUP).await;
    let rules = &world.core.rules;
    let tenant = &Tenant::default();
    rules.pause(tenant, true).await.unwrap();
    for author in [Author::Team, Author::Operator] {
        for (expr, is_valid) in [("up", true), ("up +", false)] {
            let text = format!("groups: [{{ name: n, rules: [{{ record: n, expr: {expr} }}] }}]");
            let files = vec![FileChange { name: "new".into(), text }];
            assert_eq!(rules.apply(tenant, author, files).await.is_ok(), is_valid);
        }
        assert!(rules.apply_objectives(tenant, author, "availability: 200".into()).await.is_err());
    }
    assert_eq!((pauses(&world).len(), rules.groups(tenant).len()), (2, 0));

    rules.delete_all(tenant).await.unwrap();
    assert_eq!(pauses(&world), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_second_crash_pauses_only_the_rules_that_have_caused_both() {
    let builtin_alerts = Some((Tenant::default(), BUILT_IN));
    let options = Options { builtin_alerts, ..Options::default() };
    let mut world = World::with_options(GROUP, options).await;
    let harmless = ["default rules", "default slos", "built-in/tributary.yml", "deleted rules"];
    for (suspect, second) in harmless.into_iter().zip((5..).step_by(10)) {
        world.until(second).await;
        world.crash(suspect).await;
    }
    world.until(55).await;
    assert_eq!((pauses(&world), last_time(&world, "one").await), (Vec::new(), 50));

    world.crash("default rules").await;
    world.until(75).await;
    assert!(matches!(&pauses(&world)[..], [only] if only.contains("crash the cores (SIGSEGV)")));
    assert_eq!(world.core.rules.health().warnings, pauses(&world));
    world.crash("default slos").await;
    world.until(95).await;
    assert_eq!(pauses(&world).len(), 2);
    assert_eq!([last_time(&world, "one").await, last_time(&world, "alive").await], [50, 90]);
}
