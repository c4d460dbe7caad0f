//! Checks the section `tail_sampling` of a tenant's file.

use tributary_model::{Duration, Percentage, SamplingPolicy, TailSampling};

use crate::checks::Checks;

const MAX_POLICIES: usize = 32;
/// The most attributes that one policy looks at.
const MAX_ATTRIBUTES: usize = 6;

pub(crate) fn check(TailSampling { policies, wait, .. }: &TailSampling, checks: &mut Checks) {
    checks.within("wait", *wait, Duration::seconds(1)..=Duration::minutes(60));
    checks.count("policies", policies.len(), 1..=MAX_POLICIES);
    let baseline = policies.last().filter(|last| !last.has_conditions()).and_then(|last| last.keep);
    for (at, policy) in policies.iter().enumerate().take(MAX_POLICIES) {
        let path = format!("policies[{at}]");
        let mut refuse = |found: &str, accepted: &str| checks.invalid(&path, found, accepted);
        match (policy.has_conditions(), policy.keep, policy.spans_per_second) {
            (false, ..) if at + 1 < policies.len() => {
                refuse("a policy without a condition", "a condition in all policies but the last");
            }
            (true, Some(keep), None) if keep <= baseline.unwrap_or(Percentage(0)) => refuse(
                "a policy that keeps no more than is kept of all traces",
                "a higher keep, since the highest one counts. To drop spans, use the destination's field drop",
            ),
            (_, Some(_), None) | (false, None, Some(_)) => {}
            (true, ..) => {
                refuse(
                    "this policy",
                    "keep, and no spans_per_second, in a policy with a condition",
                );
            }
            (false, ..) => refuse("this policy", "either keep or spans_per_second"),
        }
        checks.section(&path, |checks| check_fields(policy, checks));
    }
}

fn check_fields(policy: &SamplingPolicy, checks: &mut Checks) {
    if policy.errors == Some(false) {
        checks.invalid("errors", false, "true, or no such field");
    }
    if let Some(bound) = policy.slower_than.filter(|bound| Duration::ms(bound.as_ms()) != *bound) {
        checks.invalid("slower_than", bound, "whole milliseconds");
    }
    if policy.service.is_some() && policy.attributes.contains_key("service.name") {
        checks.invalid("attributes", "service.name", "either this attribute or the field service");
    }
    checks.within("spans_per_second", policy.spans_per_second.unwrap_or(1), 1..=1_000_000_000);
    checks.pattern("service", policy.service.as_deref().unwrap_or_default());
    checks.pattern("span_name", policy.span_name.as_deref().unwrap_or_default());
    checks.count("attributes", policy.attributes.len(), 0..=MAX_ATTRIBUTES);
    for (name, pattern) in policy.attributes.iter().take(MAX_ATTRIBUTES) {
        checks.pattern(&format!("attributes.{name}"), pattern);
    }
}

#[cfg(test)]
mod tests {
    use tributary_access::stored::Stored;

    use crate::{Retention, TenantFile};

    fn parse(text: &str) -> Result<TenantFile, String> {
        TenantFile::parse("t.yaml".as_ref(), text, &Retention::default())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn policies_survive_the_way_through_the_cluster() {
        let text = "name: a\nrevision: 1\ntail_sampling:\n  wait: 1m\n  policies: [{errors: true, slower_than: 500ms, keep: 100%}, \
                    {service: a, span_name: b, attributes: {tier: 'gold.*'}, keep: 0.5%}, {spans_per_second: 9}]";
        let file = parse(text).unwrap();
        let stored = Stored::decode(&file.clone().into_spec(1).encode()).unwrap();
        assert_eq!(parse(&TenantFile::new(&file.name(), stored).to_yaml()), Ok(file));
    }

    #[test]
    fn policies_that_would_not_do_what_they_seem_to_say_are_refused() {
        for (policies, expected) in [
            ("", "0 entries"),
            ("{keep: 0.1}", "percent sign"),
            ("{keep: 101%}", "100%"),
            ("{errors: true}", "give keep"),
            ("{errors: false, keep: 5%}", "give true"),
            ("{errors: true, spans_per_second: 5}", "no spans_per_second"),
            ("{span_name: health, keep: 0%}, {keep: 10%}", "field drop"),
            ("{keep: 10%}, {errors: true, keep: 100%}", "but the last"),
            ("{service: '(', keep: 5%}", "regular expression"),
        ] {
            let error =
                parse(&format!("name: a\ntail_sampling: {{policies: [{policies}]}}")).unwrap_err();
            assert!(error.contains(expected), "{policies}: {error}");
        }
    }
}
