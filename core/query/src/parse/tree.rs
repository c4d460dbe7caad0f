//! Calls the parser.

use std::collections::HashMap;
use std::convert::Infallible;
use std::panic::{AssertUnwindSafe, catch_unwind};

use promql_parser::label::MatchOp;
use promql_parser::parser::{AggregateExpr, Expr};
use promql_parser::util::visitor::{ExprVisitorMut, walk_expr_mut};

use super::guard::{self, CheckedQuery};
use super::regex_budget::RegexBudget;
use crate::error::Error;

pub(crate) fn parse(query: &str) -> Result<Expr, Error> {
    parse_within(query, &mut RegexBudget::default())
}

/// Parses a query in order to format it or show its syntax tree. The tree has the regular
/// expressions as they were written, without translation.
pub(crate) fn parse_for_display(query: &str) -> Result<Expr, Error> {
    let mut tree = parse(query)?;
    let CheckedQuery { trims, written_patterns, .. } =
        guard::check(query, &mut RegexBudget::default())?;
    if !trims.is_empty() {
        return Err(Error::Unsupported("formatting the operators </ and >/".into()));
    }
    let Ok(_) = walk_expr_mut(&mut WrittenPatterns(written_patterns), &mut tree);
    Ok(tree)
}

/// Parses one of several texts whose regular expressions share a budget.
pub(super) fn parse_within(query: &str, regexes: &mut RegexBudget) -> Result<Expr, Error> {
    let parse = || {
        let CheckedQuery { text, trims, .. } = guard::check(query, regexes)?;
        let mut tree = promql_parser::parser::parse(&text).map_err(Error::Parse)?;
        trims.restore(&mut tree)?;
        Ok(tree)
    };
    // The guard rejects text that is known to make the parser panic. Any other panic fails only
    // this query. The parser has no state that a panic could corrupt.
    catch_unwind(AssertUnwindSafe(parse))
        .map_err(|_| Error::Parse("the parser failed on this query".into()))?
}

/// A visitor that replaces the translated regular expressions in a syntax tree by the original
/// ones.
struct WrittenPatterns(HashMap<String, String>);

impl ExprVisitorMut for WrittenPatterns {
    type Error = Infallible;

    fn pre_visit(&mut self, expr: &mut Expr) -> Result<bool, Infallible> {
        let selector = match expr {
            Expr::VectorSelector(selector) => selector,
            Expr::MatrixSelector(matrix) => &mut matrix.vs,
            // The walk leaves out parameters.
            Expr::Aggregate(AggregateExpr { param: Some(parameter), .. }) => {
                return walk_expr_mut(self, parameter);
            }
            _ => return Ok(true),
        };
        for matcher in &mut selector.matchers.matchers {
            if let MatchOp::Re(_) | MatchOp::NotRe(_) = matcher.op
                && let Some(written) = self.0.get(&matcher.value)
            {
                matcher.value.clone_from(written);
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::Limit;

    use super::*;

    /// The stack size of a tokio worker thread.
    const STACK_BYTES: usize = 2 << 20;

    fn on_a_small_stack(test: impl FnOnce() + Send + 'static) {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(test);
        thread.expect("spawns").join().expect("no panic");
    }

    fn error(query: &str) -> String {
        parse(query).expect_err("refused").to_string()
    }

    fn accepts(query: &str) -> bool {
        parse(query).is_ok()
    }

    #[test]
    fn hostile_queries_are_refused() {
        on_a_small_stack(|| {
            assert!(
                error(&"a".repeat(1 << 20)).contains("1048576 bytes in a query exceed the limit")
            );
            let deep = format!("{}1{}", "(".repeat(30_000), ")".repeat(30_000));
            assert!(error(&deep).contains("nesting"));
            assert!(error(&format!("1{}", "+1".repeat(30_000))).contains("operators"));
            assert!(error(&format!("a{}", " or b".repeat(5_000))).contains("operators"));
            assert!(error(&format!("{}a", "-".repeat(60_000))).contains("operators"));
            assert!(error(&(":1e+".repeat(8_000) + "a")).contains("operators"));
            assert!(error(&("sum(".repeat(10_000) + &")".repeat(10_000))).contains("nesting"));
            assert!(!accepts(&"sum(".repeat(10_000)) && !accepts(&"a[".repeat(10_000)));
            let regexes = "a=~\"x{9}\",".repeat(1_000);
            assert!(error(&format!("{{{regexes}}}")).contains("regular expressions"));
            assert!(error("{a=~\"((x{99}){99}){99}\"}").contains("regular expression"));
        });
    }

    #[test]
    fn largest_queries_within_the_limits_do_not_overflow_the_stack() {
        on_a_small_stack(|| {
            let nesting = Limit::QUERY_NESTING.allowed;
            let operators = Limit::QUERY_OPERATORS.allowed;
            assert!(accepts(&("#\n".repeat(30_000) + "a")));
            let chain = "a+".repeat(operators) + "a";
            assert!(accepts(&chain));
            assert!(accepts(&format!("{}a", "a^".repeat(operators))));
            assert!(accepts(&format!("{}a", "-".repeat(operators))));
            assert!(accepts(&format!("{}a{}", "sum(".repeat(nesting), ")".repeat(nesting))));
            // The parser copies the operand of an aggregation: this is the deepest tree, copied as
            // often as possible.
            let open = "sum(".repeat(nesting);
            assert!(accepts(&format!("{open}{chain}{}", ")".repeat(nesting))));
            let topk = format!("{}a{}", "topk(1,".repeat(nesting), ")".repeat(nesting));
            assert!(accepts(&topk));
            assert!(accepts(&format!("{{{}}}", "a=\"b\",".repeat(9_000))));
            assert!(accepts(&format!("sum by ({}) (a)", "b,".repeat(20_000))));
            assert!(!accepts(&"!".repeat(60_000)));
            assert!(!accepts(&format!("a{}", " offset 1m".repeat(400))));
            assert!(!accepts(&"foo[5m]".repeat(9_000)));
        });
    }

    #[test]
    fn a_panic_of_the_parser_is_an_error() {
        for query in ["a[1e30]", "a offset inf", "a offset -NaN", "a[5m:1e99]", "a offset 1e999"] {
            assert!(error(query).contains("out of range"), "{query}");
        }
    }
}
