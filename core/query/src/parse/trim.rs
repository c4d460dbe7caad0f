//! The operators `</` and `>/`, which the parser does not have.
//!
//! They have the precedence of `<` and `>`, so the parser gets these instead. The tree then has its
//! comparisons in the order of the text, by which those are found that stand for the others.

use promql_parser::parser::Expr;
use promql_parser::parser::token::{self, TokenId, TokenType};

use crate::error::Error;

/// The token id that stands for `</` in a syntax tree.
pub(crate) const TRIM_UPPER: TokenId = TokenId::MAX;
/// The token id that stands for `>/` in a syntax tree.
pub(crate) const TRIM_LOWER: TokenId = TokenId::MAX - 1;

/// For each `<` and `>` in the text that the parser gets, whether it was the trim operator `</` or
/// `>/` in the original query.
#[derive(Debug, Default)]
pub(super) struct TrimOperators(Vec<bool>);

impl TrimOperators {
    /// Records the comparisons in the next part of a query, which has no strings or comments.
    /// Returns the part with `</` and `>/` replaced by `<` and `>`, which the parser knows.
    pub(super) fn replace(&mut self, part: &str) -> String {
        let following =
            part.match_indices(['<', '>']).map(|(at, _)| part.as_bytes().get(at + 1).copied());
        self.0.extend(following.filter(|next| *next != Some(b'=')).map(|next| next == Some(b'/')));
        part.replace("</", "< ").replace(">/", "> ")
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.0.contains(&true)
    }

    pub(super) fn restore(self, tree: &mut Expr) -> Result<(), Error> {
        if self.is_empty() { Ok(()) } else { restore(tree, &mut self.0.into_iter()) }
    }
}

/// Turns those `<` and `>` of a tree back into `</` and `>/` for which `is_trim` yields true, in
/// the order of the text. This function recurses as deeply as the parser did.
fn restore(tree: &mut Expr, is_trim: &mut impl Iterator<Item = bool>) -> Result<(), Error> {
    match tree {
        Expr::Binary(binary) => {
            restore(&mut binary.lhs, is_trim)?;
            if matches!(binary.op.id(), token::T_LSS | token::T_GTR) && is_trim.next() == Some(true)
            {
                if binary.return_bool() {
                    return Err(Error::Parse(
                        "bool modifier can only be used on comparison operators".into(),
                    ));
                }
                binary.op = TokenType::new(if binary.op.id() == token::T_LSS {
                    TRIM_UPPER
                } else {
                    TRIM_LOWER
                });
            }
            restore(&mut binary.rhs, is_trim)
        }
        Expr::Aggregate(aggregate) => {
            if let Some(parameter) = &mut aggregate.param {
                restore(parameter, is_trim)?;
            }
            restore(&mut aggregate.expr, is_trim)
        }
        Expr::Call(call) => {
            for argument in &mut call.args.args {
                restore(argument, is_trim)?;
            }
            Ok(())
        }
        Expr::Unary(unary) => restore(&mut unary.expr, is_trim),
        Expr::Paren(paren) => restore(&mut paren.expr, is_trim),
        Expr::Subquery(subquery) => restore(&mut subquery.expr, is_trim),
        _ => Ok(()),
    }
}
