//! Checks a rule file, and names each mistake with its line, rule group and rule.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_saphyr::Spanned;
use thiserror::Error;
use tributary_model::{Limit, METRIC_NAME};
use tributary_query::selectors;
use tributary_time::Millis;
use xxhash_rust::xxh3::xxh3_64;

use super::yaml::{
    FileFields, GroupFields, RuleFields, SpecFields, Text, TextMap, read_documents, read_yaml,
};
use super::{Alerting, Rule, RuleGroup};
use crate::duration::parse_duration;
use crate::shortened::shortened;
use crate::template::Template;

/// The interval of a rule group that names none.
const USUAL_INTERVAL: Millis = Millis::MINUTE;
/// The shortest interval of a rule group. Each evaluation is an entry in the cluster's Raft log.
const LEAST_INTERVAL: Millis = Millis::SECOND;
/// The number of mistakes after which the rest of a file is not checked.
const MAX_MISTAKES: usize = 100;
/// The most characters of a name, and of the explanation, in the message about one mistake.
const QUOTED_CHARS: usize = 100;
const MISTAKE_CHARS: usize = 1000;

/// The estimated memory of a rule or a rule group, and of a label, an annotation or a matcher,
/// without their texts.
const RULE_BYTES: usize = 1024;
const FIELD_BYTES: usize = 128;
/// What each byte of a query counts towards the memory. Parsing is most of its cost.
const BYTES_PER_QUERY_BYTE: usize = 8;

#[derive(Debug, Error)]
#[error("{}", mistakes.iter().map(|mistake| format!("{file}: {mistake}")).collect::<Vec<_>>().join("\n"))]
pub struct InvalidFile {
    pub file: String,
    pub mistakes: Vec<String>,
}

/// Parses and checks the text of a rule file. `file` is the name that errors show.
pub fn parse_file(file: &str, text: &str) -> Result<Vec<RuleGroup>, InvalidFile> {
    parse_within(file, text, Limit::RULE_MEMORY.set_to(Some(u64::MAX)), &mut 0)
}

/// Parses a rule file as [`parse_file`] does, and adds the memory of its rules to `used_bytes`. It
/// stops as soon as that exceeds the limit. A short text can need a lot, since the labels of a rule
/// group count for each of its rules, and YAML can repeat any part by an alias.
pub(crate) fn parse_within(
    file: &str,
    text: &str,
    memory: Limit,
    used_bytes: &mut usize,
) -> Result<Vec<RuleGroup>, InvalidFile> {
    let invalid = |mistakes| InvalidFile { file: file.into(), mistakes };
    let documents = read_documents(text).map_err(|mistake| invalid(vec![mistake.to_string()]))?;
    let mut checker = Checker {
        mistakes: Vec::new(),
        group_names: BTreeSet::new(),
        place: String::new(),
        templates: BTreeMap::new(),
        memory,
        used_bytes: *used_bytes,
        has_stopped: false,
    };
    let mut groups: Vec<_> =
        documents.into_iter().flat_map(|fields| checker.document(fields)).collect();
    if !checker.mistakes.is_empty() {
        return Err(invalid(checker.mistakes));
    }
    number_repeated(groups.iter_mut().map(|group| &mut group.name));
    *used_bytes = checker.used_bytes;
    Ok(groups)
}

/// Makes the names of rule groups unique: a second `g` becomes `g (2)`. Kubernetes resources may
/// repeat each other's names, but a name identifies the state of its rule group.
pub(super) fn number_repeated<'a>(names: impl Iterator<Item = &'a mut String>) {
    let mut uses = BTreeMap::<String, usize>::new();
    for name in names {
        let given = name.clone();
        while uses.contains_key(name) {
            let number = uses.entry(given.clone()).and_modify(|count| *count += 1).or_default();
            *name = format!("{given} ({number})");
        }
        uses.insert(name.clone(), 1);
    }
}

/// Whether a valid rule file is a single YAML document with only the field `groups`, which is the
/// only form that release 0.1.0 reads.
pub(crate) fn is_plain_file(text: &str) -> bool {
    read_yaml::<Option<SpecFields>>(text)
        .is_ok_and(|file| file.is_none_or(|file| file.unknown.is_empty()))
}

struct Checker {
    mistakes: Vec<String>,
    group_names: BTreeSet<String>,
    /// The text by which error messages name the rule group and the rule that are being checked.
    place: String,
    /// The templates so far by their texts, which equal ones share.
    templates: BTreeMap<String, Arc<Template>>,
    memory: Limit,
    used_bytes: usize,
    /// Whether the rest of the file is skipped, because of its size or of too many mistakes.
    has_stopped: bool,
}

impl Checker {
    fn document(&mut self, fields: FileFields) -> Vec<RuleGroup> {
        self.place.clear();
        self.group_names.clear();
        self.unknown(&fields.unknown, FileFields::FIELDS);
        let is_known =
            |kind: &&Text| ["PrometheusRule", "PrometheusRuleList", "List"].contains(&&*kind.value);
        if let Some(kind) = fields.kind.as_ref().filter(|kind| !is_known(kind)) {
            self.report(line(kind), "of Kubernetes resources, only a PrometheusRule has rules");
            return Vec::new();
        }
        let spec = fields.spec.unwrap_or_default();
        self.unknown(&spec.unknown, SpecFields::FIELDS);
        let own = fields.groups.into_iter().chain(spec.groups).flatten();
        let mut groups: Vec<_> = own.map_while(|group| self.group(group)).collect();
        groups.extend(fields.items.into_iter().flatten().flat_map(|item| self.document(item)));
        groups
    }

    fn group(&mut self, group: Spanned<GroupFields>) -> Option<RuleGroup> {
        let line = line(&group);
        let fields = group.value;
        let name = fields.name.map(|name| name.value).unwrap_or_default();
        let place = format!(", group {:?}", shortened(&name, QUOTED_CHARS));
        self.place.clone_from(&place);
        self.charge(line, RULE_BYTES + name.len())?;
        if name.is_empty() {
            self.report(line, "a group needs a name");
        } else if !self.group_names.insert(name.clone()) {
            self.report(line, "another group of this file has the same name");
        }
        self.unknown(&fields.unknown, GroupFields::FIELDS);
        let interval = match self.duration("interval", &fields.interval) {
            Millis::ZERO => USUAL_INTERVAL,
            given => given,
        };
        if interval < LEAST_INTERVAL {
            self.report(line, "interval must be 1s or longer");
        }
        let limit = fields.limit.and_then(|limit| {
            self.check(
                &limit,
                "limit",
                limit.value.parse::<i64>().map_err(|_| "give a whole number"),
            )
        });
        let query_offset = self.duration("query_offset", &fields.query_offset);
        let on_edges = fields.on_edges.and_then(|text| {
            self.check(&text, "on_edges", text.value.parse().map_err(|_| "give true or false"))
        });
        let on_edges = on_edges.unwrap_or(false);
        let labels = fields.labels.unwrap_or_default();
        let mut rules = Vec::new();
        let mut uses = BTreeMap::<u64, u64>::new();
        for (number, fields) in (1..).zip(fields.rules.into_iter().flatten()) {
            self.place = format!("{place}, rule {number}");
            let mut rule = self.rule(fields, &labels)?;
            // Rules with the same name and labels are distinguished by their order.
            let earlier = uses.entry(rule.id).or_default();
            rule.id = rule.id.wrapping_add(*earlier);
            *earlier += 1;
            rules.push(rule);
        }
        let limit = limit.and_then(|limit| limit.try_into().ok()).unwrap_or(0);
        Some(RuleGroup { name, interval, query_offset, limit, on_edges, rules, is_silent: false })
    }

    fn rule(&mut self, rule: Spanned<RuleFields>, group_labels: &TextMap) -> Option<Rule> {
        let line = line(&rule);
        let fields = rule.value;
        let given = |text: Option<Text>| text.filter(|text| !text.value.is_empty());
        let record = given(fields.record);
        let alert = given(fields.alert);
        let name =
            alert.as_ref().or(record.as_ref()).map(|name| name.value.clone()).unwrap_or_default();
        self.place += &format!(" ({})", shortened(&name, QUOTED_CHARS));
        let texts = [Some(group_labels), fields.labels.as_ref(), fields.annotations.as_ref()];
        let text_bytes: usize = texts.into_iter().flatten().map(text_bytes).sum();
        let query_bytes = fields.expr.as_ref().map_or(0, |expr| expr.value.len());
        self.charge(
            line,
            RULE_BYTES + name.len() + text_bytes + BYTES_PER_QUERY_BYTE * query_bytes,
        )?;
        if record.is_some() == alert.is_some() {
            self.report(line, "a rule needs either record or alert");
        }
        if record.is_some() && name.contains(['{', '}']) {
            self.report(line, "record is the name of a metric, without braces");
        }
        self.unknown(&fields.unknown, RuleFields::FIELDS);
        let expr = given(fields.expr);
        let selectors = match &expr {
            Some(expr) => self.check(expr, "expr", selectors(&expr.value)),
            None => {
                self.report(line, "a rule needs expr");
                None
            }
        };
        let matchers = selectors.iter().flatten().flatten();
        self.charge(line, matchers.map(|matcher| FIELD_BYTES + matcher.regex_bytes()).sum())?;
        let mut labels = group_labels.clone();
        labels.extend(fields.labels.unwrap_or_default());
        for (name, value) in
            labels.iter().filter(|(name, _)| ["", METRIC_NAME].contains(&name.as_str()))
        {
            self.report(self::line(value), &format!("{name:?} cannot be the name of a label"));
        }
        let annotations = fields.annotations.unwrap_or_default();
        let pending = self.duration("for", &fields.pending);
        let keep_firing = self.duration("keep_firing_for", &fields.keep_firing);
        if alert.is_none()
            && (pending > Millis::ZERO || keep_firing > Millis::ZERO || !annotations.is_empty())
        {
            self.report(line, "only alerts have for, keep_firing_for and annotations");
        }
        let alerting = alert.map(|_| Alerting {
            pending,
            keep_firing,
            labels: self.templates("label", &labels),
            annotations: self.templates("annotation", &annotations),
        });
        let labels: BTreeMap<_, _> = labels
            .into_iter()
            .map(|(name, value)| (name, value.value.unwrap_or_default()))
            .collect();
        let identity = serde_json::to_vec(&(&name, &labels, alerting.is_some()));
        Some(Rule {
            id: xxh3_64(&identity.expect("text can be encoded")),
            name,
            query: expr.map(|expr| expr.value.trim().into()).unwrap_or_default(),
            labels,
            alerting,
            selectors: selectors.unwrap_or_default(),
            parsed: None,
        })
    }

    fn templates(&mut self, kind: &str, texts: &TextMap) -> Vec<(String, Arc<Template>)> {
        let parse = |(name, text): (&String, _)| {
            Some((name.clone(), self.template(&format!("{kind} {name}"), text)?))
        };
        texts.iter().filter_map(parse).collect()
    }

    fn template(&mut self, field: &str, given: &Spanned<Option<String>>) -> Option<Arc<Template>> {
        let text = given.value.as_deref().unwrap_or_default();
        if let Some(known) = self.templates.get(text) {
            return Some(Arc::clone(known));
        }
        self.charge(line(given), Template::parsed_bytes(text))?;
        let template = Arc::new(self.check(given, field, Template::parse(text))?);
        self.templates.insert(text.into(), Arc::clone(&template));
        Some(template)
    }

    fn duration(&mut self, field: &str, text: &Option<Text>) -> Millis {
        text.as_ref()
            .and_then(|text| self.check(text, field, parse_duration(&text.value)))
            .unwrap_or(Millis::ZERO)
    }

    fn unknown(&mut self, unknown: &[Text], known: &[&str]) {
        for field in unknown {
            let mistake = format!(
                "there is no field {}; the fields here are {}",
                field.value,
                known.join(", ")
            );
            self.report(line(field), &mistake);
        }
    }

    fn check<T, V>(
        &mut self,
        at: &Spanned<V>,
        field: &str,
        outcome: Result<T, impl ToString>,
    ) -> Option<T> {
        outcome
            .map_err(|error| self.report(line(at), &format!("{field}: {}", error.to_string())))
            .ok()
    }

    /// Counts memory before it is used. Returns `None` if the rest of the file has to be skipped.
    fn charge(&mut self, line: u64, bytes: usize) -> Option<()> {
        self.used_bytes = self.used_bytes.saturating_add(bytes);
        if let Err(exceeded) = self.memory.check(self.used_bytes) {
            let advice = "use fewer labels, templates and regular expressions, or ask an operator \
                          to raise the limit";
            self.report(line, &format!("{exceeded}: {advice}"));
            self.has_stopped = true;
        }
        if self.has_stopped { None } else { Some(()) }
    }

    fn report(&mut self, line: u64, mistake: &str) {
        if self.has_stopped {
            return;
        }
        let mistake = shortened(mistake, MISTAKE_CHARS);
        self.mistakes.push(format!("line {line}{}: {mistake}", self.place));
        if self.mistakes.len() == MAX_MISTAKES {
            self.mistakes.push("the rest of the file was not checked".into());
            self.has_stopped = true;
        }
    }
}

fn text_bytes(texts: &TextMap) -> usize {
    let bytes =
        texts.iter().map(|(name, text)| name.len() + text.value.as_ref().map_or(0, String::len));
    FIELD_BYTES * texts.len() + 2 * bytes.sum::<usize>()
}

fn line<T>(value: &Spanned<T>) -> u64 {
    value.referenced.line()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mistake_is_named_with_its_place() {
        let text = "\
groups:
- name: shop
  intervall: 1m
  rules:
  - record: a
    expr: sum(
  - alert: Down
    expr: up == 0
    for: 5
    annotations:
      summary: '{{ $label.job }}'
- name: shop
  rules:
  - { record: b, expr: up, for: 1m }
";
        let Err(invalid) = parse_file("rules.yml", text) else { panic!("it is invalid") };
        let expected = [
            r#"line 3, group "shop": there is no field intervall"#,
            r#"line 6, group "shop", rule 1 (a): expr: parse error"#,
            r#"line 9, group "shop", rule 2 (Down): for: "5" is not a duration"#,
            r#"line 11, group "shop", rule 2 (Down): annotation summary"#,
            r#"line 12, group "shop": another group"#,
            r#"line 14, group "shop", rule 1 (b): only alerts"#,
        ];
        assert_eq!(invalid.mistakes.len(), expected.len(), "{invalid}");
        for (found, expected) in invalid.mistakes.iter().zip(expected) {
            assert!(found.starts_with(expected), "{found}");
        }
    }

    #[test]
    fn resources_and_documents_are_one_file() {
        let resource = "{ apiVersion: v1, kind: PrometheusRule, metadata: { name: r }, spec: { groups: [{ name: g }] } }";
        let text = format!(
            "---\ngroups: [{{ name: first }}]\n---\n{resource}\n---\n---\n{{ kind: List, items: [{resource}] }}\n"
        );
        let groups = parse_file("rules.yml", &text).expect("valid");
        assert_eq!(
            groups.iter().map(|group| &*group.name).collect::<Vec<_>>(),
            ["first", "g", "g (2)"]
        );
        assert_eq!(
            [&*text, resource, "groups: []", ""].map(is_plain_file),
            [false, false, true, true]
        );
        for (text, mistake) in [
            (
                "groups: []\n---\nkind: ConfigMap",
                "line 3: of Kubernetes resources, only a PrometheusRule",
            ),
            (
                "groups: []\n---\nspec: { groups: [{ name: g, rules: [{ record: r }] }] }",
                "line 3, group",
            ),
        ] {
            let Err(invalid) = parse_file("rules.yml", text) else { panic!("it is invalid") };
            assert!(invalid.to_string().contains(mistake), "{invalid}");
        }
    }

    #[test]
    fn values_keep_their_text_and_rules_inherit_labels() {
        let text = "{ groups: [{ name: 1, labels: { a: no, b: x }, rules: [{ record: r, expr: 0.10, labels: { b: 1.50, c: } }] }] }";
        let groups = parse_file("rules.yml", text).expect("valid");
        let rule = &groups[0].rules[0];
        assert_eq!(
            (&*rule.query, rule.labels.values().cloned().collect::<Vec<_>>()),
            ("0.10", ["no", "1.50", ""].map(String::from).into())
        );
        assert!(parse_file("empty.yml", "# nothing\n").expect("valid").is_empty());
    }
}
