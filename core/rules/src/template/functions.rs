//! The functions that Prometheus adds to templates.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use gotmpl::{Result, Value};
use regex::Regex;

use super::values::{fail, text};
use super::{humanize, query_link, times, work};
use crate::duration::parse_duration;

type Function = fn(&[Value]) -> Result<Value>;

/// The functions that depend on the alert, and are added for each expansion.
pub(super) const SCOPE_FUNCTIONS: [&str; 4] = ["query", "now", "externalURL", "pathPrefix"];
const GO_FUNCTIONS: [&str; 18] = [
    "and", "or", "not", "call", "html", "js", "urlquery", "len", "slice", "print", "printf",
    "println", "eq", "ne", "lt", "le", "gt", "ge",
];

const FUNCTIONS: &[(&str, Function)] = &[
    (FIELD, field),
    (work::STEP, work::step),
    (work::VALUE, work::value),
    (work::PRINTED, work::printed),
    (work::FORMAT, work::format),
    (PRINT, |arguments| match only(PRINT, arguments)? {
        Value::Float(number) => Ok(text(humanize::shortest(*number))),
        other => Ok(other.clone()),
    }),
    ("index", index),
    ("first", first),
    ("sortByLabel", sort_by_label),
    ("label", |arguments| match arguments {
        [Value::String(name), sample] => Ok(text(label(sample, name)?)),
        _ => Err(fail("label needs a name and a sample")),
    }),
    ("value", |arguments| part(only("value", arguments)?, "Value").cloned()),
    ("strvalue", |arguments| Ok(text(label(only("strvalue", arguments)?, "__value__")?))),
    ("args", |arguments| {
        let named = arguments
            .iter()
            .enumerate()
            .map(|(at, value)| (format!("arg{at}").into(), value.clone()));
        Ok(Value::Map(Arc::new(named.collect())))
    }),
    ("reReplaceAll", |arguments| {
        let [pattern, replacement, input] = texts("reReplaceAll", arguments)?;
        work::replace_all(pattern, input, replacement).map(text)
    }),
    ("match", |arguments| {
        let [pattern, input] = texts("match", arguments)?;
        work::is_match(pattern, input).map(Value::Bool)
    }),
    ("parseDuration", |arguments| {
        let [input] = texts("parseDuration", arguments)?;
        let (sign, input) = input.strip_prefix('-').map_or((1.0, input), |rest| (-1.0, rest));
        Ok(Value::Float(sign * parse_duration(input).map_err(fail)?.as_secs_f64()))
    }),
    ("safeHtml", |arguments| map_text("safeHtml", arguments, str::to_owned)),
    ("title", |arguments| map_text("title", arguments, title)),
    ("toUpper", |arguments| map_text("toUpper", arguments, str::to_uppercase)),
    ("toLower", |arguments| map_text("toLower", arguments, str::to_lowercase)),
    ("graphLink", |arguments| map_text("graphLink", arguments, |query| query_link(query, false))),
    ("tableLink", |arguments| map_text("tableLink", arguments, |query| query_link(query, true))),
    ("urlQueryEscape", |arguments| {
        map_text("urlQueryEscape", arguments, |input| gotmpl::url_encode(input).to_string())
    }),
    ("stripPort", |arguments| {
        map_text("stripPort", arguments, |address| host_and_port(address).0.into())
    }),
    ("stripDomain", |arguments| map_text("stripDomain", arguments, strip_domain)),
    ("humanize", |arguments| Ok(text(humanize::metric(number("humanize", arguments)?)))),
    ("humanize1024", |arguments| Ok(text(humanize::binary(number("humanize1024", arguments)?)))),
    ("humanizeDuration", |arguments| {
        Ok(text(humanize::duration(number("humanizeDuration", arguments)?)))
    }),
    ("humanizePercentage", |arguments| {
        Ok(text(humanize::four_digits(number("humanizePercentage", arguments)? * 100.0) + "%"))
    }),
    ("humanizeTimestamp", |arguments| match number("humanizeTimestamp", arguments)? {
        seconds if seconds.is_finite() => times::time(seconds),
        other => Ok(text(humanize::four_digits(other))),
    }),
    ("toTime", |arguments| times::time(number("toTime", arguments)?)),
    ("toDuration", |arguments| Ok(times::duration(number("toDuration", arguments)?))),
];

pub(super) fn add_to(mut template: gotmpl::Template) -> gotmpl::Template {
    for name in SCOPE_FUNCTIONS {
        template = template.func(name, |_| Ok(Value::Nil));
    }
    for (name, function) in FUNCTIONS {
        template = template.func(name, *function);
    }
    template
}

pub(super) fn exists(name: &str) -> bool {
    GO_FUNCTIONS.contains(&name)
        || SCOPE_FUNCTIONS.contains(&name)
        || FUNCTIONS.iter().any(|(known, _)| *known == name)
}

/// Converts the arguments of the template function `name` to `N` strings. Fails if their number or
/// their types differ.
pub(super) fn texts<'a, const N: usize>(
    name: &str,
    arguments: &'a [Value],
) -> Result<[&'a str; N]> {
    let texts: Option<Vec<_>> = arguments.iter().map(Value::as_str).collect();
    let texts = texts.and_then(|texts| texts.try_into().ok());
    texts.ok_or_else(|| fail(format!("{name} needs {N} arguments that are text")))
}

fn map_text(name: &str, arguments: &[Value], convert: impl Fn(&str) -> String) -> Result<Value> {
    texts(name, arguments).map(|[input]| text(convert(input)))
}

fn only<'a>(name: &str, arguments: &'a [Value]) -> Result<&'a Value> {
    let [only] = arguments else { return Err(fail(format!("{name} needs one argument"))) };
    Ok(only)
}

fn number(name: &str, arguments: &[Value]) -> Result<f64> {
    let value = only(name, arguments)?;
    let number = match value {
        Value::String(input) => input.parse().ok().or_else(|| times::seconds_of_duration(input)),
        other => other.as_float(),
    };
    number.ok_or_else(|| fail(format!("{name} needs a number, and \"{value}\" is none")))
}

fn part<'a>(sample: &'a Value, name: &str) -> Result<&'a Value> {
    sample.field(name).ok_or_else(|| fail(format!("\"{sample}\" is no sample")))
}

fn label<'a>(sample: &'a Value, name: &str) -> Result<&'a str> {
    Ok(part(sample, "Labels")?.field(name).and_then(Value::as_str).unwrap_or_default())
}

/// Go's `index`, with empty text for a missing label.
fn index(arguments: &[Value]) -> Result<Value> {
    let (first, indexes) = arguments.split_first().ok_or_else(|| fail("index needs arguments"))?;
    let found = indexes.iter().try_fold(first.clone(), |value, index| value.index(index))?;
    Ok(if matches!(found, Value::Nil) { text("") } else { found })
}

fn first(arguments: &[Value]) -> Result<Value> {
    let [Value::List(samples)] = arguments else {
        return Err(fail("first needs the result of a query"));
    };
    samples.first().cloned().ok_or_else(|| fail("first got a result without samples"))
}

fn sort_by_label(arguments: &[Value]) -> Result<Value> {
    let [Value::String(name), Value::List(samples)] = arguments else {
        return Err(fail("sortByLabel needs a name and the result of a query"));
    };
    let mut samples = samples.to_vec();
    samples.sort_by(|a, b| label(a, name).ok().cmp(&label(b, name).ok()));
    Ok(Value::List(samples.into()))
}

/// Begins each word with a capital. As in Unicode's rules, a single dot or apostrophe does not end
/// a word.
fn title(input: &str) -> String {
    static WORD: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(\p{L})(\w*(?:[.:']\w+)*)").expect("the pattern is valid"));
    WORD.replace_all(input, |word: &regex::Captures<'_>| word[1].to_uppercase() + &word[2]).into()
}

/// Splits an address into its host and its port. The port is empty if the address has none.
fn host_and_port(address: &str) -> (&str, &str) {
    let in_brackets = address.strip_prefix('[').and_then(|rest| rest.split_once("]:"));
    let parts = in_brackets.or(address.split_once(':'));
    parts.filter(|(_, port)| !port.contains(':')).unwrap_or((address, ""))
}

fn strip_domain(address: &str) -> String {
    let (host, port) = host_and_port(address);
    if host.parse::<IpAddr>().is_ok() {
        return address.into();
    }
    let name = host.split('.').next().unwrap_or_default();
    if port.is_empty() { name.into() } else { format!("{name}:{port}") }
}

/// The name of the function that a rewritten template calls for each `x.name`.
pub(super) const FIELD: &str = "_field";

/// The name of the function through which a rewritten template passes each printed value.
pub(super) const PRINT: &str = "_print";

/// Returns the field of a value, or calls its method with the further arguments.
pub(super) fn field(arguments: &[Value]) -> Result<Value> {
    match arguments {
        [Value::Map(map), Value::String(name)] => match map.get(name) {
            Some(value) => Ok(value.clone()),
            None if matches!(map.get("Labels"), Some(Value::Map(_))) => {
                Err(fail(format!("there is no field {name}")))
            }
            None => Ok(text("")),
        },
        [Value::String(receiver), Value::String(name), rest @ ..] => {
            times::method(receiver, name, rest)
        }
        [other, name, ..] => {
            Err(fail(format!("a value of the type {} has no field {name}", other.type_name())))
        }
        _ => Err(fail("a field has no name")),
    }
}
