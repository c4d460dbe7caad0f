//! Counts the work of a template, and ends it at the limit.
//!
//! The rewritten template passes each value that it computes to [`VALUE`], and calls [`STEP`] in
//! each body. A unit of work is about a byte that is written. The functions of `gotmpl` get no
//! context, so the count belongs to the thread.

use std::cell::Cell;

use gotmpl::{Result, Value};
use regex::Regex;
use tributary_model::Limit;
use tributary_query::RegexBudget;
use tributary_selection::guarded_search;

use super::values::{fail, text};

// The names of the functions of this module in rewritten templates.
pub(super) const STEP: &str = "_step";
pub(super) const VALUE: &str = "_value";
pub(super) const PRINTED: &str = "_printed";
pub(super) const FORMAT: &str = "_format";

/// The units of a template's work limit that each syntax node, each call, and each element of a
/// list or a map costs.
const STEP_UNITS: usize = 32;
/// The units of a template's work limit that compiling a regular expression costs, and each
/// character class in it again.
const REGEX_UNITS: usize = 4096;

thread_local! {
    static USED: Cell<usize> = const { Cell::new(0) };
}

/// Runs one expansion of a template, and returns its result with the units of work that it has
/// used.
pub(super) fn measured<T>(expand: impl FnOnce() -> T) -> (T, usize) {
    USED.set(0);
    (expand(), USED.get().min(Limit::TEMPLATE_WORK.allowed))
}

pub(super) fn charge(units: usize) -> Result<()> {
    USED.set(USED.get().saturating_add(units));
    Limit::TEMPLATE_WORK.check(USED.get()).map_err(fail)
}

/// The template function that counts the syntax nodes of a body toward the work limit. Its argument
/// is their number. It prints nothing.
pub(super) fn step(arguments: &[Value]) -> Result<Value> {
    let nodes = arguments.first().and_then(Value::as_float).unwrap_or_default() as usize;
    charge(STEP_UNITS * (1 + nodes)).map(|()| text(""))
}

/// The template function that counts a computed value toward the work limit by its size, and
/// returns it unchanged.
pub(super) fn value(arguments: &[Value]) -> Result<Value> {
    let value = arguments.last().unwrap_or(&Value::Nil);
    // The parts of a value may be shared, so that few bytes stand for very many. The limit ends the
    // walk.
    let mut open = vec![value];
    while let Some(part) = open.pop() {
        let bytes = part.as_str().map_or(0, str::len);
        Limit::TEMPLATE_BYTES.check(bytes).map_err(fail)?;
        charge(STEP_UNITS + bytes)?;
        match part {
            Value::List(items) => open.extend(items.iter()),
            Value::Map(fields) => open.extend(fields.values()),
            _ => {}
        }
    }
    Ok(value.clone())
}

/// The template function that counts an argument of a function such as `printf` toward the work
/// limit, and returns it unchanged. It also limits the argument's size, since that may be written
/// many times.
pub(super) fn printed(arguments: &[Value]) -> Result<Value> {
    let before = USED.get();
    let value = value(arguments)?;
    Limit::TEMPLATE_BYTES.check(USED.get() - before - STEP_UNITS).map_err(fail)?;
    Ok(value)
}

/// The template function that counts the format string of `printf` toward the work limit, and
/// returns it unchanged. It also limits the number of verbs, since each can ask for 64 KiB of
/// padding.
pub(super) fn format(arguments: &[Value]) -> Result<Value> {
    let format = printed(arguments)?;
    let verbs = format.as_str().unwrap_or_default().matches('%').count();
    Limit::TEMPLATE_ARGUMENTS.check(verbs).map_err(fail)?;
    Ok(format)
}

/// Whether a regular expression matches a part of `input`.
pub(super) fn is_match(pattern: &str, input: &str) -> Result<bool> {
    let pattern = Pattern::new(pattern)?;
    pattern.search(input, || pattern.regex.is_match(input))
}

/// Replaces all matches of a regular expression. The search for each may read the whole rest of
/// `input`, so each counts by itself.
pub(super) fn replace_all(pattern: &str, input: &str, replacement: &str) -> Result<String> {
    let pattern = Pattern::new(pattern)?;
    let mut matches = pattern.regex.captures_iter(input);
    let mut replaced = String::new();
    let mut end = 0;
    while let Some(found) = pattern.search(&input[end..], || matches.next())? {
        let whole = found.get_match();
        // Each part of the replacement may name the whole match.
        charge(replacement.len() + replacement.matches('$').count() * whole.len())?;
        replaced.push_str(&input[end..whole.start()]);
        found.expand(replacement, &mut replaced);
        end = whole.end();
    }
    Ok(replaced + &input[end..])
}

/// A regular expression whose compilation and searches count toward the template's work limit.
struct Pattern {
    regex: Regex,
    bytes: usize,
}

impl Pattern {
    /// Compiles a regular expression within the limits of queries.
    fn new(pattern: &str) -> Result<Self> {
        let mut budget = RegexBudget::default();
        let pattern = budget.add_capturing(pattern).map_err(fail)?;
        charge(REGEX_UNITS * (1 + budget.classes) + budget.bytes / 8)?;
        Ok(Pattern { regex: Regex::new(&pattern).map_err(fail)?, bytes: budget.bytes })
    }

    /// Runs one search of `input`. At worst, it visits the whole automaton for each byte.
    fn search<T>(&self, input: &str, search: impl FnOnce() -> T) -> Result<T> {
        charge(STEP_UNITS + self.bytes * input.len() / 512)?;
        Ok(guarded_search(self.bytes, input, search))
    }
}
