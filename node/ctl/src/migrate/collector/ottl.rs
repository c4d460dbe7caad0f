//! The few forms of the OpenTelemetry Transformation Language (OTTL) that a tenant's span
//! processing can express. All functions return `None` for anything else.

use regex::escape;
use tributary_model::{Replacement, SpanFilter, SpanKind, SpanProcessing};

pub(super) enum Statement {
    Replace(Replacement),
    NameByConventions,
}

#[derive(Clone, Debug, PartialEq)]
enum Token {
    /// A name, a path, a number, an operator or a bracket.
    Word(String),
    Text(String),
}

use Token::{Text, Word};

pub(super) fn statement(text: &str) -> Option<Statement> {
    let tokens = tokens(text)?;
    let (function, arguments) = call(&tokens)?;
    let is_name =
        |path: &[Token]| matches!(path, [Word(path)] if path.trim_start_matches("span.") == "name");
    let (pattern, with) = match (function, &arguments[..]) {
        ("set_semconv_span_name", _) => return Some(Statement::NameByConventions),
        ("replace_pattern", [path, [Text(pattern)], [Text(with)]]) if is_name(path) => {
            (pattern.clone(), with.clone())
        }
        ("replace_match", [path, [Text(glob)], [Text(with)]])
            if is_name(path) && !glob.contains(['[', '{', '\\']) =>
        {
            let pattern = escape(glob).replace(r"\*", ".*").replace(r"\?", ".");
            (format!("^{pattern}$"), with.replace('$', "$$"))
        }
        _ => return None,
    };
    SpanProcessing::compile(&pattern).ok()?;
    Some(Statement::Replace(Replacement { pattern, with }))
}

/// The attribute that a statement changes, if it changes exactly one.
pub(super) fn changed_attribute(statement: &str) -> Option<String> {
    match &tokens(statement)?[..] {
        [_, _, Word(path), Word(_), Text(key), ..] if path.ends_with("attributes") => {
            Some(key.clone())
        }
        _ => None,
    }
}

/// Converts a condition to span filters, of which at least one matches when the condition holds.
pub(super) fn filters(condition: &str) -> Option<Vec<SpanFilter>> {
    let tokens = tokens(condition)?;
    let filter = |conjunction: &[Token]| {
        let mut filter = SpanFilter::default();
        for term in conjunction.split(|token| is(token, "and")) {
            add_term(term, &mut filter)?;
        }
        Some(filter)
    };
    tokens.split(|token| is(token, "or")).map(filter).collect()
}

fn add_term(term: &[Token], filter: &mut SpanFilter) -> Option<()> {
    let (path, pattern) = if let Some(("IsMatch", arguments)) = call(term) {
        let [path, [Text(pattern)]] = arguments[..] else { return None };
        (path, format!(".*(?:{pattern}).*"))
    } else {
        let [path @ .., Word(operator), value] = term else { return None };
        let is_kind =
            matches!(path, [Word(path)] if path.trim_start_matches("span.").starts_with("kind"));
        let pattern = match (operator.as_str(), value) {
            ("==" | "!=", Text(kind) | Word(kind)) if is_kind => kinds(kind, operator == "==")?,
            ("==", Word(nil)) if nil == "nil" => String::new(),
            ("!=", Word(nil)) if nil == "nil" => ".+".into(),
            ("==", Text(value)) => escape(value),
            ("==", Word(value))
                if value.parse::<i64>().is_ok() || value.parse::<bool>().is_ok() =>
            {
                value.clone()
            }
            _ => return None,
        };
        (path, pattern)
    };
    // A filter takes a missing attribute for an empty one, and OTTL does not.
    let is_for_missing = term.last().is_some_and(|value| is(value, "nil"));
    if SpanProcessing::compile(&pattern).ok()?.is_match("") && !is_for_missing && path.len() > 1 {
        return None;
    }
    let earlier = match path {
        [Word(path)] => match path.trim_start_matches("span.") {
            "name" => filter.span_name.replace(pattern),
            "kind" | "kind.string" if pattern.starts_with("SPAN_KIND_") => {
                filter.span_kind.replace(pattern)
            }
            _ => return None,
        },
        [Word(path), _, Text(key), _] => match (path.trim_start_matches("span."), key.as_str()) {
            ("resource.attributes", "service.name") => filter.service.replace(pattern),
            ("attributes" | "resource.attributes", _) => {
                filter.attributes.insert(key.clone(), pattern)
            }
            _ => return None,
        },
        _ => return None,
    };
    // A filter has one pattern for each field.
    if earlier.is_some() {
        return None;
    }
    Some(())
}

/// A regular expression that matches the span kind `named`, such as `Server` or `SPAN_KIND_SERVER`.
/// Unless `is_equal` is set, it matches all other kinds instead.
fn kinds(named: &str, is_equal: bool) -> Option<String> {
    let named = format!("SPAN_KIND_{}", named.to_uppercase().trim_start_matches("SPAN_KIND_"));
    let names = (0..).map_while(SpanKind::from_number).map(SpanKind::name);
    if !names.clone().any(|kind| kind == named) {
        return None;
    }
    let matching: Vec<_> = names.filter(|kind| (*kind == named) == is_equal).collect();
    Some(matching.join("|"))
}

/// Parses an OTTL function call into its name and arguments. Returns `None` if it has another call
/// inside, or a `where` clause.
fn call(tokens: &[Token]) -> Option<(&str, Vec<&[Token]>)> {
    let [Word(function), open, arguments @ .., close] = tokens else { return None };
    let is_flat = !arguments.iter().any(|token| is(token, "(") || is(token, ")"));
    let arguments = arguments.split(|token| is(token, ",")).collect();
    (is(open, "(") && is(close, ")") && is_flat).then_some((function.as_str(), arguments))
}

fn is(token: &Token, word: &str) -> bool {
    matches!(token, Word(own) if own == word)
}

fn tokens(text: &str) -> Option<Vec<Token>> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let is_in_word = |c: char| c.is_ascii_alphanumeric() || "_.".contains(c);
        let prefix_length =
            |is_part: &dyn Fn(char) -> bool| rest.find(|c| !is_part(c)).unwrap_or(rest.len());
        let length = match first {
            '"' => {
                // The escapes of OTTL's strings are mostly those of JSON.
                let mut strings = serde_json::Deserializer::from_str(rest).into_iter();
                tokens.push(Text(strings.next()?.ok()?));
                rest = rest[strings.byte_offset()..].trim_start();
                continue;
            }
            _ if is_in_word(first) => prefix_length(&is_in_word),
            '=' | '!' | '<' | '>' => prefix_length(&|c| "=!<>".contains(c)),
            _ => first.len_utf8(),
        };
        tokens.push(Word(rest[..length].into()));
        rest = rest[length..].trim_start();
    }
    Some(tokens)
}
