//! Limits the regular expressions of a request before they are compiled.
//!
//! The size of a compiled expression is limited by its builder, but not the time until then. That
//! goes into character classes: `\pL` has hundreds of ranges, and with `(?i)` the cases of each
//! code point in a class are looked up, and `\p{Any}` has over a million.

use std::convert::Infallible;

use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{Ast, ClassSetBinaryOp, ClassSetItem, Flag, Flags, Visitor, visit};
use tributary_model::Limit;
use tributary_selection::{MatchOp, Matcher, REGEX_SIZE_LIMIT_BYTES};

use super::go_regex::from_go;
use crate::error::Error;

/// How many times a large character class counts towards the limit on classes in a case-insensitive
/// pattern. Compiling it looks up the cases of each of its code points.
const CASE_FOLDING_FACTOR: usize = 32;
/// The most code points that a range, such as `a-z`, may have without counting towards the limit on
/// character classes. Such a range is cheap to compile.
const NARROW_RANGE: u32 = 256;
/// The size in bytes of the two automaton states that a capture group adds.
const GROUP_BYTES: usize = 64;

/// The resources that the regular expressions of one request have used so far, for checking them
/// against the limits.
#[derive(Clone, Copy, Debug, Default)]
pub struct RegexBudget {
    regexes: usize,
    pub classes: usize,
    /// The memory of the compiled expressions.
    pub bytes: usize,
}

impl RegexBudget {
    /// Charges the pattern of a label matcher to the budget, and fails if a limit is exceeded. It
    /// compiles the pattern with our own size limit, which is a tenth of the PromQL parser's.
    pub(crate) fn add(&mut self, label: &str, pattern: &str) -> Result<(), Error> {
        self.add_classes(pattern)?;
        self.bytes += Matcher::new(label, MatchOp::Regex, pattern)?.regex_bytes();
        Ok(Limit::REGEX_BYTES.check(self.bytes)?)
    }

    /// Charges a pattern whose capture groups are used to the budget, and returns its translation
    /// from Go's dialect into Rust's. Its memory is charged again for each group, since a search
    /// stores the position of each group in each state. The caller compiles the pattern again, and
    /// reports its syntax errors.
    pub fn add_capturing(&mut self, pattern: &str) -> Result<String, Error> {
        let pattern = from_go(pattern);
        let groups = self.add_classes(&pattern)?;
        let compiled = Matcher::new("", MatchOp::Regex, &pattern);
        let bytes = compiled.map_or(REGEX_SIZE_LIMIT_BYTES, |compiled| compiled.regex_bytes());
        self.bytes += (bytes + groups * GROUP_BYTES) * (1 + groups);
        Limit::REGEX_BYTES.check(self.bytes)?;
        Ok(pattern)
    }

    /// Counts a pattern and its character classes against the limits, and returns the number of its
    /// capture groups. A pattern with a syntax error has no classes, and its compilation fails at
    /// once.
    fn add_classes(&mut self, pattern: &str) -> Result<usize, Error> {
        self.regexes += 1;
        Limit::REGEXES.check(self.regexes)?;
        // As it is compiled: a pattern such as `a)(b` is valid only within the parentheses.
        let Ok(ast) = Parser::new().parse(&format!("(?:{pattern})")) else { return Ok(0) };
        let Ok(counter) = visit(&ast, ClassCounter::default());
        self.classes += counter.weighted_classes();
        Limit::REGEX_CLASSES.check(self.classes)?;
        Ok(counter.groups)
    }
}

#[derive(Default)]
struct ClassCounter {
    classes: usize,
    /// How many of the `classes` need case folding if the pattern is case-insensitive.
    foldable: usize,
    /// Whether any part of the pattern ignores case.
    ignores_case: bool,
    groups: usize,
}

impl ClassCounter {
    /// The number of classes, in which those that need case folding count several times.
    fn weighted_classes(&self) -> usize {
        let folded = if self.ignores_case { self.foldable } else { 0 };
        self.classes + folded * (CASE_FOLDING_FACTOR - 1)
    }

    fn add_foldable(&mut self) {
        self.classes += 1;
        self.foldable += 1;
    }

    fn note(&mut self, flags: &Flags) {
        self.ignores_case |= flags.flag_state(Flag::CaseInsensitive) == Some(true);
    }
}

impl Visitor for ClassCounter {
    type Output = Self;
    type Err = Infallible;

    fn finish(self) -> Result<Self, Infallible> {
        Ok(self)
    }

    fn visit_pre(&mut self, ast: &Ast) -> Result<(), Infallible> {
        match ast {
            Ast::Flags(set) => self.note(&set.flags),
            Ast::Group(group) if group.is_capturing() => self.groups += 1,
            Ast::Group(group) => {
                if let Some(flags) = group.flags() {
                    self.note(flags);
                }
            }
            Ast::ClassUnicode(_) => self.add_foldable(),
            Ast::ClassPerl(_) => self.classes += 1,
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        match item {
            ClassSetItem::Empty(_) | ClassSetItem::Literal(_) | ClassSetItem::Union(_) => {}
            ClassSetItem::Range(range)
                if range.end.c as u32 - range.start.c as u32 <= NARROW_RANGE => {}
            ClassSetItem::Ascii(class) if !class.negated => {}
            _ => self.add_foldable(),
        }
        Ok(())
    }

    fn visit_class_set_binary_op_pre(&mut self, _: &ClassSetBinaryOp) -> Result<(), Infallible> {
        self.add_foldable();
        Ok(())
    }
}
