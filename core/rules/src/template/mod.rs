//! Go templates with the data and the functions that Prometheus gives them.
//!
//! The crate `gotmpl` calls functions synchronously, but `query` has to wait for the engine. So an
//! expansion ends at the first query whose result it lacks, and the caller repeats it with that
//! result.

mod error;
mod fields;
mod functions;
mod humanize;
mod times;
mod values;
mod work;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, LazyLock};

use gotmpl::Value;
use gotmpl::parse::Node;
use parking_lot::Mutex;
use tributary_model::{Labels, Limit};
use tributary_query::Sample;
use tributary_time::Timestamp;

pub use self::error::{ExpansionError, InvalidTemplate};
pub(crate) use self::humanize::scientific;
use self::values::{fail, text};

/// The variables that each template can use.
const PRELUDE: &str = "{{$labels := .Labels}}{{$externalLabels := .ExternalLabels}}\
                       {{$externalURL := .ExternalURL}}{{$value := .Value}}";
/// The name of the outermost template.
const NAME: &str = "__alert";
/// The length to which error messages are cut. An error may quote a large value, and becomes the
/// text of a label.
const MAX_MESSAGE_CHARS: usize = 500;
/// The limit for the iterations of all loops in one expansion.
const MAX_ITERATIONS: u64 = 100_000;
/// The estimated memory of a parsed template, and what each byte of its text adds.
const PARSED_BYTES: usize = 4 << 10;
const PARSED_BYTES_PER_BYTE: usize = 32;

/// The template from which all are made, so that they share its table of functions.
static EMPTY: LazyLock<gotmpl::Template> = LazyLock::new(|| {
    functions::add_to(gotmpl::Template::new(NAME)).max_range_iters(MAX_ITERATIONS)
});

pub struct Template {
    text: String,
    /// The parsed template. `None` if the text has no actions, and so expands to itself.
    parsed: Option<gotmpl::Template>,
}

/// The cluster's external URL and external labels.
#[derive(Clone, Debug, Default)]
pub struct External {
    /// The address of the web UI, without a slash at its end.
    pub url: String,
    pub labels: Labels,
}

/// The data that the templates of one alert can read.
pub(crate) struct Scope<'a> {
    pub(crate) sample: &'a Sample,
    pub(crate) external: &'a External,
    pub(crate) now: Timestamp,
}

/// The query results and the work counter that the templates of all alerts of a rule share at one
/// timestamp.
#[derive(Clone, Default)]
pub(crate) struct Answers {
    /// The results of the templates' queries, by the text of the query.
    by_query: Arc<BTreeMap<String, Result<Value, ExpansionError>>>,
    work: Arc<AtomicUsize>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Expansion {
    Text(String),
    Failed(ExpansionError),
    NeedsQuery(String),
}

impl Template {
    pub fn parse(text: &str) -> Result<Self, InvalidTemplate> {
        Limit::TEMPLATE_BYTES.check(text.len())?;
        if !text.contains("{{") {
            return Ok(Template { text: text.into(), parsed: None });
        }
        // The parser limits the nesting of actions, but recurses without a limit for each
        // `else if`.
        let branches = text.matches("else").count();
        Limit::TEMPLATE_BRANCHES.check(branches)?;
        let template = EMPTY.clone();
        // `gotmpl` accepts a missing `end`. The last action is then inside another one.
        let template = template.parse(&format!("{PRELUDE}{text}{{{{\"\"}}}}"));
        let template = template.map_err(|error| InvalidTemplate::Syntax(describe(&error)))?;
        let parsed = match template.lookup(NAME).and_then(|tree| tree.nodes.last()) {
            Some(Node::Action(_)) => fields::rewrite(template)?,
            _ => return Err(InvalidTemplate::MissingEnd),
        };
        Ok(Template { text: text.into(), parsed: Some(parsed) })
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    /// About the memory that parsing a text adds to it.
    pub(crate) fn parsed_bytes(text: &str) -> usize {
        if text.contains("{{") { PARSED_BYTES + PARSED_BYTES_PER_BYTE * text.len() } else { 0 }
    }

    pub(crate) fn has_actions(&self) -> bool {
        self.parsed.is_some()
    }

    /// Expands the template for one sample, which is also the answer to each of its queries.
    #[cfg(feature = "fuzzing")]
    pub fn expand_for(&self, sample: &Sample) -> Result<String, ExpansionError> {
        let external = External::default();
        let mut answers = Answers::default();
        let mut queries = 0;
        loop {
            match self
                .expand(&Scope { sample, external: &external, now: Timestamp::EPOCH }, &answers)
            {
                Expansion::Text(text) => return Ok(text),
                Expansion::Failed(error) => return Err(error),
                Expansion::NeedsQuery(query) => {
                    queries += 1;
                    Limit::TEMPLATE_QUERIES.check(queries)?;
                    answers.insert(query, Ok(vec![sample.clone()]));
                }
            }
        }
    }

    pub(crate) fn expand(&self, scope: &Scope<'_>, answers: &Answers) -> Expansion {
        let Some(parsed) = &self.parsed else { return Expansion::Text(self.text.clone()) };
        if let Err(error) = Limit::RULE_TEMPLATE_WORK.check(answers.work.load(Relaxed)) {
            return Expansion::Failed(error.into());
        }
        let needed = Arc::new(Mutex::new(None));
        let uses_scope = functions::SCOPE_FUNCTIONS.iter().any(|name| self.text.contains(name));
        let bound =
            uses_scope.then(|| bind(parsed.clone(), scope, answers.clone(), needed.clone()));
        let data = Value::from_entries([
            ("Labels".into(), map(&scope.sample.labels)),
            ("Value".into(), Value::Float(scope.sample.value)),
            ("ExternalLabels".into(), map(&scope.external.labels)),
            ("ExternalURL".into(), text(&scope.external.url)),
        ]);
        let mut expanded = LimitedText(String::new());
        let template = bound.as_ref().unwrap_or(parsed);
        let (outcome, work) =
            work::measured(|| template.execute_template_fmt(&mut expanded, NAME, &data));
        answers.work.fetch_add(work, Relaxed);
        match (needed.lock().take(), outcome) {
            (Some(query), _) => Expansion::NeedsQuery(query),
            (None, Ok(())) => Expansion::Text(expanded.0),
            (None, Err(error)) => {
                Expansion::Failed(match Limit::TEMPLATE_BYTES.check(expanded.0.len()) {
                    Ok(()) => ExpansionError::Execution(describe(&error)),
                    Err(exceeded) => exceeded.into(),
                })
            }
        }
    }
}

impl Answers {
    /// The units of work that the templates have done so far.
    pub(crate) fn work(&self) -> usize {
        self.work.load(Relaxed)
    }

    pub(crate) fn insert(&mut self, query: String, answer: Result<Vec<Sample>, ExpansionError>) {
        let sample = |sample: &Sample| {
            let value = Value::Float(sample.value);
            Value::from_entries([("Labels".into(), map(&sample.labels)), ("Value".into(), value)])
        };
        let answer = answer.map(|samples| Value::List(samples.iter().map(sample).collect()));
        Arc::make_mut(&mut self.by_query).insert(query, answer);
    }
}

/// The path and the parameters that open the web UI with a query, as Prometheus writes them.
pub(crate) fn query_link(query: &str, is_table: bool) -> String {
    format!("/graph?g0.expr={}&g0.tab={}", gotmpl::url_encode(query), u8::from(is_table))
}

/// Adds the functions that depend on the alert. `needed` receives the query whose result is
/// missing.
fn bind(
    template: gotmpl::Template,
    scope: &Scope<'_>,
    answers: Answers,
    needed: Arc<Mutex<Option<String>>>,
) -> gotmpl::Template {
    let now = Value::Float(scope.now.as_secs_f64());
    let url = text(&scope.external.url);
    let after_scheme = scope.external.url.split_once("://").unwrap_or_default().1;
    let path = text(after_scheme.find('/').map_or("", |at| &after_scheme[at..]));
    let query = move |arguments: &[Value]| {
        let [query] = functions::texts("query", arguments)?;
        let Some(answer) = answers.by_query.get(query) else {
            *needed.lock() = Some(query.into());
            return Err(fail("the query has not run yet"));
        };
        answer.clone().map_err(fail)
    };
    template
        .func("query", query)
        .func("now", move |_| Ok(now.clone()))
        .func("externalURL", move |_| Ok(url.clone()))
        .func("pathPrefix", move |_| Ok(path.clone()))
}

fn map(labels: &Labels) -> Value {
    Value::Map(Arc::new(labels.iter().map(|(name, value)| (name.into(), text(value))).collect()))
}

/// The message of a template error without its position, which is wrong because `PRELUDE` was put
/// before the user's text.
fn describe(error: &gotmpl::TemplateError) -> String {
    use gotmpl::TemplateError::{Exec, Lex, Parse};
    match error {
        Parse { message, .. } | Lex { message, .. } | Exec(message) => {
            message.chars().take(MAX_MESSAGE_CHARS).collect()
        }
        other => other.to_string(),
    }
}

struct LimitedText(String);

impl fmt::Write for LimitedText {
    fn write_str(&mut self, more: &str) -> fmt::Result {
        self.0.push_str(more);
        Limit::TEMPLATE_BYTES.check(self.0.len()).map_err(|_| fmt::Error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand(text: &str) -> Expansion {
        let labels = Labels::from_pairs([("instance", "db.example.org:9100"), ("job", "node")]);
        let sample = Sample::float(labels, Timestamp::EPOCH, 1_234_567.0);
        let external =
            External { url: "https://example.org/metrics".into(), ..External::default() };
        let scope =
            Scope { sample: &sample, external: &external, now: Timestamp::from_ms(86_400_500) };
        let mut answers = Answers::default();
        answers.insert("up".into(), Ok(vec![sample.clone()]));
        Template::parse(text).expect(text).expand(&scope, &answers)
    }

    #[test]
    fn templates_give_the_text_that_prometheus_gives() {
        for (template, expected) in [
            (
                "{{ $value }} {{ $labels }}",
                "1.234567e+06 map[instance:db.example.org:9100 job:node]",
            ),
            (r#"<{{ $labels.none }}{{ .Labels.none | toUpper }}{{ index $labels "none" }}>"#, "<>"),
            (r#"{{ if eq $labels.none "" }}empty{{ end }}"#, "empty"),
            (r#"{{ define "t" }}<{{ .none }}>{{ end }}{{ template "t" $labels }}"#, "<>"),
            (
                "{{ humanize $value }} {{ humanize1024 $value }} {{ humanize 0.012 }}",
                "1.235M 1.177Mi 12m",
            ),
            (
                "{{ humanizeDuration $value }}, {{ humanizePercentage 0.12345 }}",
                "14d 6h 56m 7s, 12.35%",
            ),
            (
                "{{ $labels.instance | stripPort }} {{ $labels.instance | stripDomain }}",
                "db.example.org db:9100",
            ),
            (r#"{{ reReplaceAll "(.*):.*" "${1}!" $labels.instance | title }}"#, "Db.example.org!"),
            (
                r#"{{ with query "up" }}{{ . | first | label "job" }} {{ (first .).Value }}{{ end }}"#,
                "node 1.234567e+06",
            ),
            ("{{ now | humanizeTimestamp }}", "1970-01-02 00:00:00.5 +0000 UTC"),
            (
                r#"{{ ((now | toTime).Add (toDuration 90)).Format "Mon 2 Jan 2006 15:04" }}"#,
                "Fri 2 Jan 1970 00:01",
            ),
            (r#"{{ pathPrefix }}{{ graphLink "a b" }}"#, "/metrics/graph?g0.expr=a+b&g0.tab=0"),
        ] {
            assert_eq!(expand(template), Expansion::Text(expected.into()), "{template}");
        }
    }

    #[test]
    fn mistakes_are_found_when_a_template_is_parsed_or_expanded() {
        for template in ["{{ nothing 1 }}", "{{ $none }}", "{{ if 1 }}", "{{ $labels.a-b }}"] {
            assert!(Template::parse(template).is_err(), "{template}");
        }
        let unclosed = Template::parse("{{ if 1 }}").err().map(|error| error.to_string());
        assert_eq!(unclosed.as_deref(), Some("an {{ end }} is missing"));
        for template in
            ["{{ .Valeu }}", "{{ humanize $labels.job }}", "{{ range 99999 }}long text{{ end }}"]
        {
            assert!(matches!(expand(template), Expansion::Failed(_)), "{template}");
        }
        assert_eq!(expand(r#"{{ query "down" }}"#), Expansion::NeedsQuery("down".into()));
    }

    #[test]
    fn a_small_template_cannot_cause_much_work() {
        let doubling = |step: &str| {
            format!(
                r#"{{{{ $a := "xxxxxxxx" }}}}{{{{ range 60 }}}}{{{{ $a = {step} }}}}{{{{ end }}}}{{{{ $a }}}}"#
            )
        };
        let calls: String = (0..60)
            .map(|level| {
                let call = format!(r#"{{{{ template "t{}" }}}}"#, level + 1);
                format!(r#"{{{{ define "t{level}" }}}}{call}{call}{{{{ end }}}}"#)
            })
            .collect();
        for (template, limit) in [
            (doubling(r#"printf "%s%s" $a $a"#), "template_bytes"),
            (doubling("args $a $a"), "template_work"),
            (doubling(r#"reReplaceAll "x" $a $a"#), "template_work"),
            (calls + r#"{{ define "t60" }}{{ end }}{{ template "t0" }}"#, "template_work"),
        ] {
            let outcome = expand(&template);
            assert!(
                matches!(&outcome, Expansion::Failed(reason) if reason.to_string().contains(limit)),
                "{template}: {outcome:?}"
            );
        }
    }

    #[test]
    fn deep_templates_do_not_overflow_the_stack() {
        for template in [
            format!("{{{{ {}1{} }}}}", "(".repeat(30_000), ")".repeat(30_000)),
            format!("{{{{ $labels{} }}}}", ".a".repeat(30_000)),
            format!("{{{{if 0}}}}{}{{{{end}}}}", "{{else if 0}}".repeat(5_000)),
            format!("{}{}", "{{if 1}}".repeat(4_000), "{{end}}".repeat(4_000)),
            r#"{{ define "t" }}{{ template "t" }}{{ end }}{{ template "t" }}"#.into(),
        ] {
            let is_refused = Template::parse(&template).is_err()
                || matches!(expand(&template), Expansion::Failed(_));
            assert!(is_refused, "{template:.40}");
        }
        // A pipeline is a flat list, so its length needs no limit of its own.
        let pipeline = format!("{{{{ 1{} }}}}", "|not".repeat(15_000));
        assert!(!matches!(expand(&pipeline), Expansion::Failed(_)));
    }
}
