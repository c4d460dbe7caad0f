//! Any text as a rule file, a rule group and a template: it is rejected or expanded within the
//! limits, without a panic or a stack overflow.

use tributary_model::{Labels, Limit};
use tributary_query::Sample;
use tributary_rules::{RulerGroup, Template, parse_file};
use tributary_time::Timestamp;

use crate::small_stack::on_small_stack;

pub fn check(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else { return };
    on_small_stack(|| {
        let groups = parse_file("rules.yml", text).unwrap_or_default();
        let alerts = groups.iter().flat_map(|group| &group.rules).flat_map(|rule| &rule.alerting);
        for (_, template) in alerts.flat_map(|alert| &alert.annotations) {
            expand(template);
        }
        if let Ok(group) = RulerGroup::parse(text) {
            assert_eq!(RulerGroup::parse(&group.to_yaml()).ok(), Some(group));
        }
        // Most changes to a template inside a file break the YAML around it.
        if let Ok(template) = Template::parse(text) {
            expand(&template);
        }
    });
}

fn expand(template: &Template) {
    let labels = Labels::from_pairs([("instance", "db.example.org:9100"), ("job", "node")]);
    if let Ok(text) = template.expand_for(&Sample::float(labels, Timestamp::EPOCH, 1234.5)) {
        Limit::TEMPLATE_BYTES.check(text.len()).expect("a longer text is an error");
    }
}
