//! The changes of rules that a team makes.

use futures::future::join_all;
use tributary_model::Tenant;
use tributary_rules::{Author, FileChange, RulerGroup};

use crate::world::World;

fn group(name: &str, interval: &str, rules: usize) -> String {
    let rules = vec!["{ record: one, expr: vector(1) }"; rules].join(", ");
    format!("{{ name: '{name}', interval: {interval}, rules: [{rules}] }}")
}

async fn apply(world: &World, author: Author, name: &str, text: String) -> Result<(), String> {
    let files = vec![FileChange { name: name.into(), text }];
    world
        .core
        .rules
        .apply(&Tenant::default(), author, files)
        .await
        .map_err(|error| error.to_string())
}

#[tokio::test(start_paused = true)]
async fn only_a_team_has_limits_and_it_may_shrink_what_exceeds_them() {
    let world = World::with("").await;
    let file = |interval, rules| format!("groups: [{}]", group("g", interval, rules));
    for (name, text, reason) in [
        ("a", file("1h", 2001), "rules of a tenant exceed the limit rules of 2000"),
        ("a", file("5s", 1), "has an interval below 10s"),
        ("a", format!("# {}", "x".repeat(600_000)), "exceed the limit rule_bytes"),
        (&"a".repeat(300), file("1h", 1), "exceed the limit rule_file_name_bytes"),
    ] {
        let error = apply(&world, Author::Team, name, text).await.unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
    let empty =
        (0..3000).map(|number| FileChange { name: number.to_string(), text: String::new() });
    world.core.rules.apply(&Tenant::default(), Author::Team, empty.collect()).await.unwrap_err();
    apply(&world, Author::Operator, "a", file("1h", 2010)).await.unwrap();
    apply(&world, Author::Team, "b", file("1h", 1)).await.unwrap_err();
    apply(&world, Author::Team, "a", file("1h", 2005)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_team_cannot_change_the_files_of_the_configuration() {
    let world = World::with("").await;
    let rules = &world.core.rules;
    let tenant = Tenant::default();
    let file =
        FileChange { name: "own".into(), text: format!("groups: [{}]", group("g", "1m", 1)) };
    rules.configure(vec![(tenant.clone(), vec![file])]).await.unwrap();
    assert!(rules.namespaces(&tenant).is_empty());
    apply(&world, Author::Team, "own", String::new()).await.unwrap_err();
    rules.delete(&tenant, Author::Team, &["own".into()]).await.unwrap_err();
    rules.delete_group(&tenant, Author::Team, "own", "g").await.unwrap_err();
    assert!(rules.file(&tenant, "own").unwrap().contains("vector(1)"));
}

#[tokio::test(start_paused = true)]
async fn groups_that_two_cores_add_to_one_file_at_once_are_all_kept() {
    let world = World::with("").await;
    let tenant = &Tenant::default();
    // It shares no lock with the first.
    let other = tributary_rules::Rules::new(
        world.core.cluster.clone(),
        Default::default(),
        world.clock.clone(),
    );
    let put = async |number: usize| {
        let rules = if number.is_multiple_of(2) { &world.core.rules } else { &other };
        let group = RulerGroup::parse(&group(&number.to_string(), "1m", 1)).unwrap();
        rules.put_group(tenant, Author::Team, "team", group).await.unwrap();
    };
    join_all((0..8).map(put)).await;
    assert_eq!(other.namespaces(tenant)["team"].len(), 8);
    for number in 0..8 {
        other.delete_group(tenant, Author::Team, "team", &number.to_string()).await.unwrap();
    }
    other.file(tenant, "team").unwrap_err();
}
