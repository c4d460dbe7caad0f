//! Compiles a syntax tree into a program.
//!
//! A plan is a postfix program over a stack of columns: each operation takes its operands from the
//! stack and pushes its result. So neither compiling nor running recurses, operations run in the
//! order of the text, and the evaluation can pause between any two of them.
//!
//! Unsupported PromQL features are rejected here, by name, before any data is read.

use tributary_store::Matcher;

use crate::error::Error;
use crate::parse::parse;
use crate::steps::Steps;

mod compile;
mod function;
mod op;
mod operators;
mod order;
mod relabel;
mod selector;
mod statistic;

pub(crate) use compile::compile;
pub use function::function_names;
pub(crate) use function::{NativeFunction, RangeFunction, ValueFunction};
pub(crate) use op::{
    Arithmetic, BinaryOp, Comparison, GroupSide, KeptFirst, KeptSide, Matching, Op, ScalarFunction,
    SelectorId, SetOp,
};
pub(crate) use selector::{Plan, RangeLength, Root, Selector};

/// The matchers of each distinct selector in a query and its subqueries.
pub fn selectors(query: &str) -> Result<Vec<Vec<Matcher>>, Error> {
    let mut found = Vec::new();
    let mut plans = vec![compile(&parse(query)?, Steps::instant(0))?];
    while let Some(plan) = plans.pop() {
        for selector in plan.selectors {
            match selector.subquery {
                Some(subquery) => plans.push(*subquery.plan),
                None => found.push(selector.matchers),
            }
        }
    }
    Ok(found)
}
