//! Translates the parser's operators and their modifiers into those of a program.

use promql_parser::label::Labels as NameList;
use promql_parser::parser::token::{self, TokenId, TokenType};
use promql_parser::parser::{
    AggregateExpr, BinaryExpr, Expr, LabelModifier, VectorMatchCardinality,
};

use super::op::{
    Arithmetic, BinaryOp, Comparison, GroupSide, KeptFirst, KeptSide, Matching, Op, SetOp,
};
use crate::error::Error;
use crate::parse::{TRIM_LOWER, TRIM_UPPER};
use crate::source::{AggregateOp, Aggregation, Grouping};

pub(super) fn without_parens(mut expr: &Expr) -> &Expr {
    while let Expr::Paren(paren) = expr {
        expr = &paren.expr;
    }
    expr
}

pub(super) fn aggregation(parsed: &AggregateExpr) -> Result<Aggregation, Error> {
    let op = match parsed.op.id() {
        token::T_SUM => AggregateOp::Sum,
        token::T_AVG => AggregateOp::Avg,
        token::T_MIN => AggregateOp::Min,
        token::T_MAX => AggregateOp::Max,
        // `group` counts ones, and the compiler replaces each count by 1.
        token::T_COUNT | token::T_GROUP => AggregateOp::Count,
        _ => return Err(unsupported(&format!("aggregation {}", parsed.op))),
    };
    Ok(Aggregation { op, grouping: grouping(parsed.modifier.as_ref()) })
}

pub(super) fn grouping(modifier: Option<&LabelModifier>) -> Grouping {
    match modifier {
        None => Grouping::By(Vec::new()),
        Some(LabelModifier::Include(names)) => Grouping::By(sorted(names)),
        Some(LabelModifier::Exclude(names)) => Grouping::Without(sorted(names)),
    }
}

/// Returns which values `topk` or `bottomk` keeps, or `None` for any other aggregation.
pub(super) fn top(op: TokenType) -> Option<KeptFirst> {
    match op.id() {
        token::T_TOPK => Some(KeptFirst::Highest),
        token::T_BOTTOMK => Some(KeptFirst::Lowest),
        _ => None,
    }
}

pub(super) fn binary_op(parsed: &BinaryExpr) -> Result<Op, Error> {
    let modifier = parsed.modifier.as_ref();
    let group = match modifier.map(|m| &m.card) {
        Some(VectorMatchCardinality::ManyToOne(included)) => {
            Some(GroupSide::Left(sorted(included)))
        }
        Some(VectorMatchCardinality::OneToMany(included)) => {
            Some(GroupSide::Right(sorted(included)))
        }
        _ => None,
    };
    if modifier.is_some_and(|m| m.fill_values.lhs.is_some() || m.fill_values.rhs.is_some()) {
        return Err(unsupported("fill"));
    }
    let matching = match modifier.and_then(|m| m.matching.as_ref()) {
        None => Matching::Ignoring(Vec::new()),
        Some(LabelModifier::Include(names)) => Matching::On(sorted(names)),
        Some(LabelModifier::Exclude(names)) => Matching::Ignoring(sorted(names)),
    };
    if let Some(op) = set_op(parsed.op.id()) {
        return Ok(Op::Set { op, matching });
    }
    let op = arithmetic_or_comparison(parsed.op.id())
        .ok_or_else(|| unsupported(&format!("operator {}", parsed.op)))?;
    Ok(Op::Binary { op, to_bool: parsed.return_bool(), matching, group })
}

fn set_op(id: TokenId) -> Option<SetOp> {
    match id {
        token::T_LAND => Some(SetOp::And),
        token::T_LOR => Some(SetOp::Or),
        token::T_LUNLESS => Some(SetOp::Unless),
        _ => None,
    }
}

pub(super) fn arithmetic_or_comparison(id: TokenId) -> Option<BinaryOp> {
    Some(match id {
        token::T_ADD => BinaryOp::Arithmetic(Arithmetic::Add),
        token::T_SUB => BinaryOp::Arithmetic(Arithmetic::Sub),
        token::T_MUL => BinaryOp::Arithmetic(Arithmetic::Mul),
        token::T_DIV => BinaryOp::Arithmetic(Arithmetic::Div),
        token::T_MOD => BinaryOp::Arithmetic(Arithmetic::Mod),
        token::T_POW => BinaryOp::Arithmetic(Arithmetic::Pow),
        token::T_ATAN2 => BinaryOp::Arithmetic(Arithmetic::Atan2),
        token::T_EQLC => BinaryOp::Comparison(Comparison::Equal),
        token::T_NEQ => BinaryOp::Comparison(Comparison::NotEqual),
        token::T_GTR => BinaryOp::Comparison(Comparison::Greater),
        token::T_LSS => BinaryOp::Comparison(Comparison::Less),
        token::T_GTE => BinaryOp::Comparison(Comparison::GreaterOrEqual),
        token::T_LTE => BinaryOp::Comparison(Comparison::LessOrEqual),
        TRIM_UPPER => BinaryOp::Trim(KeptSide::Below),
        TRIM_LOWER => BinaryOp::Trim(KeptSide::Above),
        _ => return None,
    })
}

fn sorted(names: &NameList) -> Vec<String> {
    let mut names = names.labels.clone();
    names.sort();
    names.dedup();
    names
}

pub(super) fn unsupported(construct: &str) -> Error {
    Error::Unsupported(construct.to_owned())
}
