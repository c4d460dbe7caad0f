//! Rewrites each `x.name` of a parsed template as a call of a function.
//!
//! In Go, a label that is missing is empty text, and times have methods. The values of `gotmpl`
//! have no types that could say so. It also prints large numbers without Go's exponent, so each
//! printed value passes a function too. The same rewrite adds the calls that count the work of a
//! template.

use gotmpl::parse::{ActionNode, CommandNode, Expr, ListNode, Node, Number, PipeNode, Pos};
use tributary_model::Limit;

use super::error::InvalidTemplate;
use super::functions::{FIELD, PRINT};
use super::{functions, work};

/// The functions of Go that write their arguments into a new text.
const PRINTING: [&str; 6] = ["print", "printf", "println", "html", "js", "urlquery"];

/// Rewrites all trees of a parsed template as the module describes, and checks that all functions
/// and variables exist.
pub(super) fn rewrite(mut template: gotmpl::Template) -> Result<gotmpl::Template, InvalidTemplate> {
    for name in template.templates().into_iter().map(str::to_owned).collect::<Vec<_>>() {
        let Some(mut tree) = template.lookup(&name).cloned() else { continue };
        Rewriter { variables: vec!["$".into()], depth: 0 }.list(&mut tree)?;
        template = template.add_parse_tree(&name, tree);
    }
    Ok(template)
}

struct Rewriter {
    /// The variables that are declared at the current position.
    variables: Vec<String>,
    /// The nesting depth of parentheses and field accesses at the current position in the template.
    /// It is limited, since the execution recurses for each level.
    depth: usize,
}

type Checked = Result<(), InvalidTemplate>;

impl Rewriter {
    fn list(&mut self, list: &mut ListNode) -> Checked {
        for node in &mut list.nodes {
            match node {
                Node::List(list) => self.list(list)?,
                Node::Action(ActionNode { pos, pipe }) => {
                    self.pipe(pipe)?;
                    if pipe.decl.is_empty() {
                        pipe.commands.push(call(*pos, PRINT, None));
                    }
                }
                Node::If(branch) | Node::Range(branch) | Node::With(branch) => {
                    let outside = self.variables.len();
                    self.pipe(&mut branch.pipe)?;
                    self.list(&mut branch.body)?;
                    if let Some(else_body) = &mut branch.else_body {
                        self.list(else_body)?;
                    }
                    self.variables.truncate(outside);
                }
                Node::Template(call) => {
                    if let Some(pipe) = &mut call.pipe {
                        self.pipe(pipe)?;
                    }
                }
                Node::Text(_) | Node::Define(_) | Node::Break(_) | Node::Continue(_) => {}
            }
        }
        let pos = list.pos;
        let nodes = Number::Int(list.nodes.len() as i64);
        let pipe = pipe_of(call(pos, work::STEP, Some(Expr::Number(pos, nodes))));
        list.nodes.insert(0, Node::Action(ActionNode { pos, pipe }));
        Ok(())
    }

    fn pipe(&mut self, pipe: &mut PipeNode) -> Checked {
        for CommandNode { pos, args } in std::mem::take(&mut pipe.commands) {
            let count = args.len().saturating_sub(1);
            Limit::TEMPLATE_ARGUMENTS.check(count)?;
            let printing = match args.first() {
                Some(Expr::Identifier(_, name)) => {
                    PRINTING.into_iter().find(|known| *known == &**name)
                }
                _ => None,
            };
            // The check of an argument of a printing function. The value from the pipe comes last.
            let check = |at| {
                if (printing, at) == (Some("printf"), 1) { work::FORMAT } else { work::PRINTED }
            };
            let mut rewritten = Vec::new();
            for (at, argument) in args.into_iter().enumerate() {
                let pos = argument.pos();
                let words = self.words(argument)?;
                match (at, printing) {
                    // A method gets the arguments that follow it.
                    (0, _) => rewritten = words,
                    (_, None) => rewritten.push(group(pos, words)),
                    (_, Some(_)) => {
                        let checked = call(pos, check(at), Some(group(pos, words)));
                        rewritten.push(Expr::Pipe(pos, pipe_of(checked)));
                    }
                }
            }
            if printing.is_some() && !pipe.commands.is_empty() {
                pipe.commands.push(call(pos, check(count + 1), None));
            }
            pipe.commands
                .extend([CommandNode { pos, args: rewritten }, call(pos, work::VALUE, None)]);
        }
        self.variables.extend(pipe.decl.iter().map(ToString::to_string));
        Ok(())
    }

    /// Rewrites a template expression, and returns the words of a command that evaluates to it. For
    /// example, `.a` becomes `_field . "a"`.
    fn words(&mut self, expression: Expr) -> Result<Vec<Expr>, InvalidTemplate> {
        let pos = expression.pos();
        let outside = self.depth;
        self.depth += match &expression {
            Expr::Variable(.., fields) | Expr::Field(_, fields) | Expr::Chain(.., fields) => {
                fields.len()
            }
            _ => 1,
        };
        Limit::TEMPLATE_NESTING.check(self.depth)?;
        let (mut words, fields) = match expression {
            Expr::Identifier(_, name) if !functions::exists(&name) => {
                return Err(InvalidTemplate::UnknownFunction(name.to_string()));
            }
            Expr::Variable(_, name, _) if !self.variables.iter().any(|known| *known == *name) => {
                return Err(InvalidTemplate::UnknownVariable(name.to_string()));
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
        self.depth = outside;
        Ok(words)
    }
}

/// Turns the words of a template command into one expression, by putting them in parentheses if
/// there are several.
fn group(pos: Pos, mut args: Vec<Expr>) -> Expr {
    if args.len() == 1 {
        return args.remove(0);
    }
    Expr::Pipe(pos, pipe_of(CommandNode { pos, args }))
}

fn pipe_of(command: CommandNode) -> PipeNode {
    PipeNode { pos: command.pos, decl: Vec::new(), commands: vec![command], is_assign: false }
}

/// Builds the template command that calls `function`. Without an argument, it takes its value from
/// the pipeline.
fn call(pos: Pos, function: &str, argument: Option<Expr>) -> CommandNode {
    let name = Expr::Identifier(pos, function.into());
    CommandNode { pos, args: [name].into_iter().chain(argument).collect() }
}
