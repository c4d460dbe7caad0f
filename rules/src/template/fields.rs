//! Rewrites each `x.name` of a parsed template as a call of a function.
//!
//! In Go, a label that is missing is empty text, and times have methods. The values of `gotmpl` have no types that could say so. It also
//! prints large numbers without Go's exponent, so each printed value passes a function too.

use gotmpl::parse::{ActionNode, CommandNode, Expr, ListNode, Node, PipeNode, Pos};
use gotmpl::{Result, Value};

use super::functions::{self, fail, text};
use super::times;

/// The names of the functions that the rewritten templates call.
pub(super) const FIELD: &str = "_field";
pub(super) const PRINT: &str = "_print";

/// Also checks that all functions and variables exist.
pub(super) fn rewrite(
    mut template: gotmpl::Template,
) -> std::result::Result<gotmpl::Template, String> {
    for name in Vec::from_iter(template.templates().into_iter().map(str::to_owned)) {
        let Some(mut tree) = template.lookup(&name).cloned() else { continue };
        Rewriter { variables: vec!["$".into()] }.list(&mut tree)?;
        template = template.add_parse_tree(&name, tree);
    }
    Ok(template)
}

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

struct Rewriter {
    /// The variables that are declared at the current place.
    variables: Vec<String>,
}

type Checked = std::result::Result<(), String>;

impl Rewriter {
    fn list(&mut self, list: &mut ListNode) -> Checked {
        for node in &mut list.nodes {
            match node {
                Node::List(list) => self.list(list)?,
                Node::Action(ActionNode { pos, pipe }) => {
                    self.pipe(pipe)?;
                    let print =
                        CommandNode { pos: *pos, args: vec![Expr::Identifier(*pos, PRINT.into())] };
                    pipe.commands.extend(pipe.decl.is_empty().then_some(print));
                }
                Node::If(branch) | Node::Range(branch) | Node::With(branch) => {
                    let outside = self.variables.len();
                    self.pipe(&mut branch.pipe)?;
                    self.list(&mut branch.body)?;
                    branch.else_body.iter_mut().try_for_each(|list| self.list(list))?;
                    self.variables.truncate(outside);
                }
                Node::Template(call) => {
                    call.pipe.iter_mut().try_for_each(|pipe| self.pipe(pipe))?;
                }
                Node::Text(_) | Node::Define(_) | Node::Break(_) | Node::Continue(_) => {}
            }
        }
        Ok(())
    }

    fn pipe(&mut self, pipe: &mut PipeNode) -> Checked {
        for command in &mut pipe.commands {
            let mut rewritten = Vec::new();
            for argument in std::mem::take(&mut command.args) {
                let (pos, words) = (argument.pos(), self.words(argument)?);
                // A method gets the arguments that follow it.
                if rewritten.is_empty() {
                    rewritten = words;
                } else {
                    rewritten.push(group(pos, words));
                }
            }
            command.args = rewritten;
        }
        self.variables.extend(pipe.decl.iter().map(ToString::to_string));
        Ok(())
    }

    /// Returns the words of a command that has the value of an expression.
    fn words(&mut self, expression: Expr) -> std::result::Result<Vec<Expr>, String> {
        let pos = expression.pos();
        let (mut words, fields) = match expression {
            Expr::Identifier(_, name) if !functions::exists(&name) => {
                return Err(format!("there is no function {name}"));
            }
            Expr::Variable(_, name, _) if !self.variables.iter().any(|known| *known == *name) => {
                return Err(format!("there is no variable {name}"));
            }
            Expr::Variable(_, name, fields) => {
                (vec![Expr::Variable(pos, name, Vec::new())], fields)
            }
            Expr::Field(_, fields) => (vec![Expr::Dot(pos)], fields),
            Expr::Chain(_, inner, fields) => (self.words(*inner)?, fields),
            Expr::Pipe(_, mut pipe) => {
                self.pipe(&mut pipe)?;
                (vec![Expr::Pipe(pos, pipe)], Vec::new())
            }
            other => (vec![other], Vec::new()),
        };
        for name in fields {
            let name = Expr::String(pos, (*name).into());
            words = vec![Expr::Identifier(pos, FIELD.into()), group(pos, words), name];
        }
        Ok(words)
    }
}

/// Puts several words in parentheses.
fn group(pos: Pos, mut args: Vec<Expr>) -> Expr {
    if args.len() == 1 {
        return args.remove(0);
    }
    let commands = vec![CommandNode { pos, args }];
    Expr::Pipe(pos, PipeNode { pos, decl: Vec::new(), commands, is_assign: false })
}
