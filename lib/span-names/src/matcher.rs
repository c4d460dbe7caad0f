//! Trie: finds the template of a span name, in a time that does not grow with the number of
//! templates.

use std::collections::BTreeSet;

use crate::templates::{ServiceTemplates, TemplateState};
use crate::tokens::{Token, TokenKind, WILDCARD, tokens};

/// The maximum number of nodes that a search visits. Only templates that were made to overlap need
/// more.
const MAX_VISITS: usize = 2_000;

/// A trie of templates by their tokens. At the first token in which two templates differ, a literal
/// wins over a wildcard for ids, and that over a wildcard for words.
#[derive(Debug, Default)]
pub struct TemplateMatcher {
    kept: BTreeSet<String>,
    root: Node,
}

#[derive(Debug, Default)]
struct Node {
    /// The successors for literal tokens, sorted by their text.
    literals: Vec<(Box<str>, Node)>,
    any_id: Option<Box<Node>>,
    any_value: Option<Box<Node>>,
    /// The text of the template whose last token leads to this node of the trie.
    template: Option<Box<str>>,
}

impl TemplateMatcher {
    /// Builds the matcher for a service's templates. Unless `uses_learned` is true, only pinned
    /// ones apply.
    pub fn new(templates: &ServiceTemplates, uses_learned: bool) -> Self {
        let mut matcher = TemplateMatcher::default();
        for (text, template) in &templates.by_text {
            let is_pinned = template.state == TemplateState::Pinned;
            if is_pinned || template.state == TemplateState::Kept {
                matcher.kept.insert(text.clone());
            }
            if is_pinned || (uses_learned && template.state == TemplateState::Learned) {
                matcher.add(text, template.word_wildcards);
            }
        }
        matcher
    }

    /// Returns the name under which the spans with this name are counted. For a name that is kept,
    /// this is the name itself.
    pub fn find(&self, name: &str) -> Option<&str> {
        let kept = self.kept.get(name).map(String::as_str);
        kept.or_else(|| self.find_where(name, |_| true))
    }

    pub fn keeps(&self, name: &str) -> bool {
        self.kept.contains(name)
    }

    pub fn add(&mut self, text: &str, mut word_wildcards: u64) {
        let mut node = &mut self.root;
        for token in tokens(text) {
            if token.text != WILDCARD {
                node = node.literal_or_new(token.text);
                continue;
            }
            let next = if word_wildcards & 1 == 1 { &mut node.any_value } else { &mut node.any_id };
            node = next.get_or_insert_default();
            word_wildcards >>= 1;
        }
        node.template = Some(text.into());
    }

    pub(crate) fn find_where(&self, name: &str, is_wanted: impl Fn(&str) -> bool) -> Option<&str> {
        let tokens = tokens(name);
        let mut open = vec![(&self.root, &tokens[..])];
        for _ in 0..MAX_VISITS {
            let (node, rest) = open.pop()?;
            if let Some((token, rest)) = rest.split_first() {
                open.extend(node.next(*token).into_iter().rev().flatten().map(|next| (next, rest)));
            } else if node.template.as_deref().is_some_and(&is_wanted) {
                return node.template.as_deref();
            }
        }
        None
    }
}

impl Node {
    fn next(&self, token: Token<'_>) -> [Option<&Node>; 3] {
        [
            self.position(token.text).ok().map(|at| &self.literals[at].1),
            self.any_id.as_deref().filter(|_| token.kind == TokenKind::Id),
            self.any_value.as_deref().filter(|_| token.kind != TokenKind::Separator),
        ]
    }

    fn literal_or_new(&mut self, text: &str) -> &mut Node {
        let at = self.position(text).unwrap_or_else(|at| {
            // Most nodes have only one successor.
            self.literals.reserve_exact(1);
            self.literals.insert(at, (text.into(), Node::default()));
            at
        });
        &mut self.literals[at].1
    }

    fn position(&self, text: &str) -> Result<usize, usize> {
        self.literals.binary_search_by_key(&text, |(literal, _)| literal)
    }
}

/// Replaces the path or the URL in a span name by the span's `http.route`. `None` if it has
/// neither.
pub fn with_route(name: &str, route: &str) -> Option<String> {
    let slash = name.find('/')?;
    let start = name[..slash].rfind(' ').map_or(0, |space| space + 1);
    Some([&name[..start], route].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_template_wins() {
        let mut matcher = TemplateMatcher::default();
        matcher.add("GET /users/*/orders/*", 0b01);
        matcher.add("GET /users/me/orders/*/items", 0);
        matcher.add("GET /users/*/orders/*/items", 0b01);
        matcher.add("SELECT * FROM t WHERE id = *", 0);
        matcher.kept.insert("GET /users/bob/orders/1".into());
        for (name, expected) in [
            ("GET /users/alice/orders/8841", Some("GET /users/*/orders/*")),
            ("GET /users/me/orders/1", Some("GET /users/*/orders/*")),
            ("GET /users/me/orders/1/items", Some("GET /users/me/orders/*/items")),
            ("GET /users/bob/orders/1", Some("GET /users/bob/orders/1")),
            ("GET /users/alice/orders/search", None),
            ("PUT /users/alice/orders/1", None),
            ("SELECT * FROM t WHERE id = 'a b'", Some("SELECT * FROM t WHERE id = *")),
            ("SELECT name FROM t WHERE id = 1", None),
        ] {
            assert_eq!(matcher.find(name), expected, "{name}");
        }
    }

    #[test]
    fn a_route_replaces_the_path_of_a_name() {
        let named = |name| with_route(name, "/users/{name}");
        assert_eq!(named("GET /users/a b?c").as_deref(), Some("GET /users/{name}"));
        assert_eq!(named("GET http://shop/users/a").as_deref(), Some("GET /users/{name}"));
        assert_eq!(named("UsersController#show"), None);
    }
}
