//! Parses series selectors, and converts the parser's matchers to those of the store.

use promql_parser::label::{MatchOp as ParsedOp, Matchers};
use promql_parser::parser::{Expr, VectorSelector};
use tributary_model::{Limit, METRIC_NAME};
use tributary_selection::{MatchOp, Matcher};

use super::guard;
use super::regex_budget::RegexBudget;
use super::tree::{parse, parse_within};
use crate::error::Error;

/// Parses a series selector without modifiers.
pub fn parse_selector(text: &str) -> Result<Vec<Matcher>, Error> {
    plain_matchers(parse(text)?)
}

/// Parses a selector into the name, the operator and the value of each matcher. Regular expressions
/// stay as they were written, in Go's dialect, so that they can be passed on to another PromQL
/// server.
pub fn written_matchers(text: &str) -> Result<Vec<(String, MatchOp, String)>, Error> {
    let written = guard::check(text, &mut RegexBudget::default())?.written_patterns;
    let matchers = parse_selector(text)?.into_iter().map(|matcher| {
        let is_pattern = matches!(matcher.op(), MatchOp::Regex | MatchOp::NotRegex);
        let value = match written.get(matcher.value()) {
            Some(pattern) if is_pattern => pattern,
            _ => matcher.value(),
        };
        (matcher.name().into(), matcher.op(), value.into())
    });
    Ok(matchers.collect())
}

/// Parses all selectors of a request, such as its `match[]` parameters. They share the limits on
/// regular expressions.
pub fn parse_selectors(texts: &[&str]) -> Result<Vec<Vec<Matcher>>, Error> {
    Limit::SELECTORS.check(texts.len())?;
    let mut regexes = RegexBudget::default();
    texts
        .iter()
        .map(|text| {
            if is_only_a_metric_name(text) {
                return Ok(vec![Matcher::new(METRIC_NAME, MatchOp::Equal, *text)?]);
            }
            plain_matchers(parse_within(text, &mut regexes)?)
        })
        .collect()
}

/// True if a selector is certainly just a metric name, as most selectors of listings are, and needs
/// no parser. It must have two underscores, because no keyword has that many.
fn is_only_a_metric_name(text: &str) -> bool {
    Limit::QUERY_BYTES.check(text.len()).is_ok()
        && text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        && text.bytes().filter(|byte| *byte == b'_').count() >= 2
}

fn plain_matchers(expr: Expr) -> Result<Vec<Matcher>, Error> {
    match expr {
        Expr::VectorSelector(selector @ VectorSelector { offset: None, at: None, .. }) => {
            matchers(&selector)
        }
        _ => Err(Error::Parse("expected a series selector without modifiers".into())),
    }
}

pub(crate) fn matchers(selector: &VectorSelector) -> Result<Vec<Matcher>, Error> {
    let Matchers { matchers, or_matchers } = &selector.matchers;
    if !or_matchers.is_empty() {
        return Err(Error::Unsupported("\"or\" between label matchers".into()));
    }
    let name = selector.name.as_ref().map(|name| (METRIC_NAME, MatchOp::Equal, name));
    let others = matchers.iter().map(|m| (m.name.as_str(), op(&m.op), &m.value));
    name.into_iter()
        .chain(others)
        .map(|(name, op, value)| Ok(Matcher::new(name, op, value)?))
        .collect()
}

fn op(parsed: &ParsedOp) -> MatchOp {
    match parsed {
        ParsedOp::Equal => MatchOp::Equal,
        ParsedOp::NotEqual => MatchOp::NotEqual,
        ParsedOp::Re(_) => MatchOp::Regex,
        ParsedOp::NotRe(_) => MatchOp::NotRegex,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> String {
        match parse_selector(text) {
            Ok(matchers) => matchers.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
            Err(e) => format!("error: {e}"),
        }
    }

    #[test]
    fn selectors_of_every_form_are_read() {
        assert_eq!(parsed(r#"{a="b"}"#), r#"a="b""#);
        assert_eq!(parsed("up"), r#"__name__="up""#);
        assert_eq!(
            parsed(r#"up{a!="b",c=~"d|e",f!~'g'}"#),
            r#"__name__="up",a!="b",c=~"d|e",f!~"g""#
        );
        assert_eq!(parsed(r#"{"a name", "a.b"="c"}"#), r#"__name__="a name",a.b="c""#);
        assert_eq!(parsed(r"{a=~`\d+`}"), r#"a=~"[0-9]+""#);
        let written = written_matchers(r"{a=~`[\w-]+`}").unwrap();
        assert_eq!(written, [("a".into(), MatchOp::Regex, r"[\w-]+".into())]);
    }

    #[test]
    fn names_without_the_parser_are_read_as_with_it() {
        let texts =
            |matchers: Vec<Matcher>| matchers.iter().map(Matcher::to_string).collect::<Vec<_>>();
        for text in
            ["http_requests_total", "sum_over_time", "group_left", "inf", "1_0_0", "a_b_c d"]
        {
            let listed = parse_selectors(&[text]).ok().map(|selectors| texts(selectors.concat()));
            assert_eq!(listed, parse_selector(text).ok().map(texts), "{text}");
        }
    }

    #[test]
    fn other_expressions_are_rejected() {
        for text in ["up[5m]", "up offset 5m", "up @ 3", "sum(up)", "1", "", "{}", r#"{a=~".*"}"#] {
            assert!(parsed(text).starts_with("error: parse error"), "{text}: {}", parsed(text));
        }
        assert!(parsed(r#"{a="1" or b="2"}"#).contains("\"or\" between label matchers"));
    }
}
