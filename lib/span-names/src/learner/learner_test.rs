//! What is learned from names, and what is left alone.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tributary_time::Timestamp;

use super::*;
use crate::{Template, TemplateChanges, TemplateState};

/// Fills `WORD`, `NUMBER` and `USER` in each pattern. Users are drawn by Zipf's law.
fn sample(patterns: &[&str]) -> ServiceNameSample {
    let rng = &mut StdRng::seed_from_u64(1);
    let word = |number: u32| {
        number.to_string().bytes().map(|digit| char::from(digit + 49)).collect::<String>()
    };
    let mut sample = ServiceNameSample::default();
    for pattern in patterns.repeat(1000) {
        let name = pattern
            .replace("WORD", &word(rng.gen_range(0..1000)))
            .replace("USER", &word(1000f64.powf(rng.r#gen()) as u32))
            .replace("NUMBER", &rng.gen_range(0..100_000).to_string());
        sample.without_template.add(&name, 1);
    }
    sample
}

fn learn(known: &mut ServiceTemplates, patterns: &[&str], in_use: &NamesInUse) -> Vec<String> {
    known.apply(propose(&sample(patterns), known).into_changes(
        known,
        in_use,
        1 << 20,
        Timestamp::EPOCH,
    ));
    known
        .by_text
        .iter()
        .map(|(text, template)| format!("{} {text}", template.state.name()))
        .collect()
}

fn learned(patterns: &[&str]) -> Vec<String> {
    let mut known = ServiceTemplates::default();
    learn(&mut known, patterns, &NamesInUse::default());
    assert!(propose(&sample(patterns), &known).is_empty(), "the same names teach nothing new");
    known.by_text.into_keys().collect()
}

#[test]
fn paths_statements_and_plain_words_get_templates() {
    let patterns = [
        "GET /api/3/users/USER/orders/NUMBER",
        "GET /api/3/users/USER/carts/NUMBER",
        "GET /search?q=WORD&page=NUMBER",
        "SELECT * FROM users WHERE name = 'WORD WORD' AND id IN (NUMBER, 7)",
        "SELECT * FROM users WHERE name = 'WORD' AND id IN (NUMBER)",
        "send mail to WORD",
        "sync-job-NUMBER",
    ];
    let expected = [
        "GET /api/3/users/*/carts/*",
        "GET /api/3/users/*/orders/*",
        "GET /search?*",
        "SELECT * FROM users WHERE name = * AND id IN (*)",
        "send mail to *",
        "sync-job-*",
    ];
    assert_eq!(learned(&patterns), expected);
}

#[test]
fn names_without_parameters_get_no_template() {
    assert_eq!(learned(&["GET /cart", "HTTP 200", "HTTP 404", "SELECT * FROM users"]), [""; 0]);
}

#[test]
fn a_route_beside_a_parameter_stays_apart_but_an_active_user_does_not() {
    assert_eq!(learned(&["GET /users/USER", "GET /users/me"]), ["GET /users/*", "GET /users/me"]);
    assert_eq!(learned(&["GET /users/WORD/cart", "GET /users/acme/cart"]), ["GET /users/*/cart"]);
}

#[test]
fn a_general_template_replaces_early_special_ones_unless_they_are_in_use() {
    let known = &mut ServiceTemplates::default();
    let early = ["/users/alice/orders/NUMBER", "/users/bob/orders/NUMBER"];
    assert_eq!(learn(known, &early, &NamesInUse::default()).len(), 2);
    let in_use = NamesInUse {
        in_rules: ["/users/carol/orders/1".into()].into(),
        established: ["/users/bob/orders/*", "/users/me/orders/1", "/other"].map(Into::into).into(),
        is_only_proposed: false,
    };
    let expected = [
        "learned /users/*/orders/*",
        "learned /users/bob/orders/*",
        "kept /users/carol/orders/1",
        "kept /users/me/orders/1",
    ];
    assert_eq!(learn(known, &["/users/WORD/orders/NUMBER"], &in_use), expected);
}

#[test]
fn a_rule_that_names_a_template_does_not_keep_it_from_being_learned() {
    let known = &mut ServiceTemplates::default();
    let in_use = NamesInUse { in_rules: ["job *".into()].into(), ..NamesInUse::default() };
    assert_eq!(learn(known, &[], &in_use), ["kept job *"]);
    assert_eq!(learn(known, &["job NUMBER"], &in_use), ["learned job *"]);
}

#[test]
fn a_rejection_holds_against_a_change_that_was_on_its_way() {
    let known = &mut ServiceTemplates::default();
    let in_use = &NamesInUse::default();
    let on_its_way = propose(&sample(&["job NUMBER"]), known).into_changes(
        known,
        in_use,
        1000,
        Timestamp::EPOCH,
    );
    let rejected = Template { state: TemplateState::Rejected, ..on_its_way.put["job *"] };
    let put = [("job *".into(), rejected)].into();
    known.apply(TemplateChanges { put, is_by_operator: true, ..TemplateChanges::default() });
    assert!(!known.apply(on_its_way));
    assert_eq!(learn(known, &["job NUMBER"], in_use), ["rejected job *"]);
}

#[test]
fn no_template_is_added_if_the_names_in_use_do_not_fit() {
    let known = &ServiceTemplates::default();
    let in_use = NamesInUse { established: ["job 1234567".into()].into(), ..NamesInUse::default() };
    let proposal = propose(&sample(&["job NUMBER"]), known);
    assert!(
        proposal
            .into_changes(known, &in_use, Template::bytes("job *"), Timestamp::EPOCH)
            .is_empty()
    );
}

#[test]
fn a_template_is_not_divided_in_a_quiet_hour_or_if_a_rule_or_an_operator_needs_it() {
    let known = &mut ServiceTemplates::default();
    let unused = &NamesInUse::default();
    learn(known, &["/users/WORD"], unused);
    assert_eq!(learn(known, &["/users/alice", "/users/bob"], unused), ["learned /users/*"]);
    let with_outlier = &["/users/WORD", "/users/me"];
    let in_use = &NamesInUse { in_rules: ["/users/*".into()].into(), ..NamesInUse::default() };
    assert_eq!(learn(known, with_outlier, in_use), ["learned /users/*"]);
    assert_eq!(learn(&mut known.clone(), with_outlier, unused).len(), 2);
    for template in known.by_text.values_mut() {
        template.state = TemplateState::Pinned;
    }
    assert_eq!(learn(known, with_outlier, unused), ["pinned /users/*"]);
}

#[test]
fn a_special_template_stays_if_the_general_one_does_not_fit() {
    let known = &mut ServiceTemplates::default();
    learn(known, &["/users/al/orders/NUMBER"], &NamesInUse::default());
    let changes = |in_use| {
        propose(&sample(&["/users/WORD/orders/NUMBER"]), known).into_changes(
            known,
            &in_use,
            0,
            Timestamp::EPOCH,
        )
    };
    assert_eq!(
        changes(NamesInUse::default()).removed.into_iter().collect::<Vec<_>>(),
        ["/users/al/orders/*"]
    );
    let in_rules = ["/users/carol/orders/1".into()].into();
    assert!(changes(NamesInUse { in_rules, ..NamesInUse::default() }).is_empty());
}

#[test]
fn only_old_learned_templates_without_spans_are_unused() {
    let known = &mut ServiceTemplates::default();
    learn(known, &["busy NUMBER", "idle NUMBER", "pinned NUMBER"], &NamesInUse::default());
    known.by_text.get_mut("pinned *").unwrap().state = TemplateState::Pinned;
    assert_eq!(known.unused(Timestamp::from_ms(1), |text| text == "busy *"), ["idle *"]);
    assert!(known.unused(Timestamp::EPOCH, |_| false).is_empty());
}

#[test]
fn names_grow_unless_nearly_all_of_them_were_there_before() {
    let sample = sample(&["job NUMBER"]);
    assert!(sample.is_growing(|name| name.ends_with(['0', '1'])));
    assert!(!sample.is_growing(|name| name.ends_with("00")));
}
