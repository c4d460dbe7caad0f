//! The plan of a query: a value that says what is read and computed (decision 0115).
//!
//! A plan is a tree of operations whose leaves are scans. It is kept as a postfix program: each
//! operation takes its operands from a stack and pushes its result. So nothing recurses over it,
//! and the evaluation can pause between any two operations.
//!
//! * `compile` turns the syntax tree into the logical plan, in which a scan is one selector with
//!   its range function. It rejects unsupported features by name, before any data is read.
//! * `rules` rewrite the plan, mostly by moving operations into its scans.
//! * `text` writes it.

use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

use crate::error::Error;
use crate::parse::parse;
use crate::source::Grouping;
use crate::steps::Steps;

mod compile;
mod function;
mod op;
mod operators;
mod order;
mod relabel;
mod rules;
mod scan;
mod silence;
mod text;

pub(crate) use compile::compile;
pub use function::RangeFunction;
pub use function::function_names;
pub(crate) use function::{NativeFunction, ValueFunction};
pub use op::KeptFirst;
pub(crate) use op::{
    Arithmetic, BinaryOp, Comparison, GroupSide, KeptSide, Matching, Op, ScalarFunction, ScanId,
    SetOp,
};
pub(crate) use relabel::Relabel;
pub use rules::Optimization;
pub(crate) use scan::Scan;
pub use text::PlanStep;
pub use text::SelectorText;

#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) root: Root,
    pub(crate) program: Vec<Op>,
    pub(crate) scans: Vec<Scan>,
    /// The sort order of an instant query's result: by group, and within each group by value.
    /// `None` sorts by labels.
    pub(crate) sorted_by: Option<(KeptFirst, Grouping)>,
    /// Whether the query calls `sort` or `sort_desc`. A range query is then told that this has no
    /// effect.
    pub(crate) sorts: bool,
}

/// What the result of a plan is.
#[derive(Debug, Default)]
pub(crate) enum Root {
    /// The scalar or vector that the program leaves on the stack.
    #[default]
    Program,
    /// The samples of the only scan, which is a range selector or a subquery.
    Samples,
    Text(String),
}

impl Plan {
    /// Divides the scans, in their order, into batches of at most `most` that are read
    /// concurrently. A subquery is alone in its batch, since it has scans of its own.
    pub(crate) fn batches(&self, most: usize) -> Vec<&[Scan]> {
        self.scans
            .chunk_by(|a, b| a.subquery.is_none() && b.subquery.is_none())
            .flat_map(|scans| scans.chunks(most))
            .collect()
    }

    /// Returns all scans that read a selector, including those inside subqueries.
    pub(crate) fn leaves(&self) -> Vec<&Scan> {
        let mut leaves = Vec::new();
        for scan in &self.scans {
            match &scan.subquery {
                Some(subquery) => leaves.extend(subquery.plan.leaves()),
                None => leaves.push(scan),
            }
        }
        leaves
    }

    /// Makes the scans of some selectors read at a fixed time, as the modifier `@` does. Scans with an
    /// offset stay as they are.
    pub(crate) fn pin(&mut self, selectors: &[Vec<Matcher>], time: Timestamp) {
        for scan in &mut self.scans {
            match &mut scan.subquery {
                Some(subquery) => subquery.plan.pin(selectors, time),
                None if scan.offset == Millis::ZERO && selectors.contains(&scan.matchers) => {
                    scan.at = scan.at.or(Some(time));
                }
                None => {}
            }
        }
    }

    /// For each operation, the positions of those that compute its operands, from left to right.
    fn operands(&self) -> Vec<Vec<usize>> {
        let mut stack = Vec::new();
        let mut operands = Vec::with_capacity(self.program.len());
        for (position, op) in self.program.iter().enumerate() {
            operands.push(stack.split_off(stack.len() - op.arity(&self.scans)));
            stack.push(position);
        }
        operands
    }
}

/// The matchers of each selector in a query and its subqueries.
pub fn selectors(query: &str) -> Result<Vec<Vec<Matcher>>, Error> {
    let plan = compile(&parse(query)?, Steps::instant(Timestamp::EPOCH))?;
    Ok(plan.leaves().iter().map(|scan| scan.matchers.clone()).collect())
}

#[cfg(test)]
mod plan_test;
