//! Divides names into clusters, each of which becomes a template.
//!
//! Names with the same separators and the same kinds of values form a table, with a column for each
//! value. A table is divided by its column with the fewest values, again and again, until each
//! column has one value or is a parameter. A table of which the sample cannot tell yet is left out.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::column::Column;
use crate::tokens::{Token, TokenKind, WILDCARD, tokens};

/// A limit on the work of one clustering: the number of span name tokens that it reads, summed over
/// all its passes. It ends early at this limit.
const MAX_CELLS: usize = 30_000_000;
/// The minimum number of spans that a cluster needs to become a template.
const MIN_SPANS_OF_LITERAL: u64 = 5;

struct Row<'a> {
    name: &'a str,
    spans: u64,
    /// The name's tokens, each as a number that stands for its text.
    texts: Vec<u32>,
}

struct Table<'a> {
    rows: Vec<Row<'a>>,
    /// The token positions that are suspected to be parameters, because they were parameters in a
    /// larger table from which this one was split.
    suspected: BTreeSet<usize>,
    is_outlier: bool,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Cluster {
    pub(super) word_wildcards: u64,
    /// True if the cluster has a parameter, and is not a single name.
    pub(super) has_parameter: bool,
    /// True if the cluster was split off because one of its words is too frequent to be a value of
    /// a parameter, as `me` is in `/users/me`.
    pub(super) is_outlier: bool,
}

/// Groups span names, each given with its number of spans, into clusters that one template can
/// stand for. Returns the clusters by the texts of these templates.
pub(super) fn clusters<'a>(
    names: impl Iterator<Item = (&'a str, u32)>,
) -> BTreeMap<String, Cluster> {
    let mut clusters = BTreeMap::<String, Cluster>::new();
    let mut open = tables(names);
    let mut cells = 0;
    while let Some(mut table) = open.pop()
        && cells < MAX_CELLS
    {
        let example = tokens(table.rows[0].name);
        cells += table.rows.len() * example.len();
        let columns = table.varying_columns(&example);
        let (parameters, others): (Vec<_>, Vec<_>) = columns
            .into_iter()
            .partition(|column| column.is_parameter(table.suspected.contains(&column.position)));
        table.suspected.extend(parameters.iter().map(|column| column.position));
        let settled = others.iter().filter(|column| column.has_settled());
        if let Some(column) = settled.min_by_key(|column| column.len()) {
            open.extend(table.divide(|row| row.texts[column.position]));
        } else if let Some((position, outliers)) = last_outliers(&parameters) {
            for mut part in table.divide(|row| outliers.get(&row.texts[position])) {
                part.is_outlier |= outliers.contains(&part.rows[0].texts[position]);
                open.push(part);
            }
        } else if others.is_empty() && table.spans() >= MIN_SPANS_OF_LITERAL {
            let (text, word_wildcards) = template(&example, &parameters);
            let cluster = clusters.entry(text).or_default();
            cluster.word_wildcards |= word_wildcards;
            cluster.has_parameter |= !parameters.is_empty();
            cluster.is_outlier |= table.is_outlier;
        }
    }
    clusters
}

fn tables<'a>(names: impl Iterator<Item = (&'a str, u32)>) -> Vec<Table<'a>> {
    let mut numbers = HashMap::new();
    let mut by_shape = BTreeMap::<_, Vec<Row<'_>>>::new();
    for (name, spans) in names {
        let mut shape = Vec::new();
        let mut texts = Vec::new();
        for Token { text, kind } in tokens(name) {
            let next = numbers.len() as u32;
            let number = *numbers.entry(text).or_insert(next);
            shape.push((kind, if kind == TokenKind::Separator { number } else { 0 }));
            texts.push(number);
        }
        by_shape.entry(shape).or_default().push(Row { name, spans: spans.into(), texts });
    }
    by_shape
        .into_values()
        .map(|rows| Table { rows, suspected: BTreeSet::new(), is_outlier: false })
        .collect()
}

impl<'a> Table<'a> {
    fn spans(&self) -> u64 {
        self.rows.iter().map(|row| row.spans).sum()
    }

    fn varying_columns(&self, example: &[Token<'_>]) -> Vec<Column> {
        let first = &self.rows[0].texts;
        (0..example.len())
            .filter(|&at| self.rows.iter().any(|row| row.texts[at] != first[at]))
            .map(|at| {
                let spans = self.rows.iter().map(|row| (row.texts[at], row.spans));
                Column::new(at, example[at].kind, spans.collect())
            })
            .collect()
    }

    fn divide<K: Ord>(self, key: impl Fn(&Row<'_>) -> K) -> Vec<Table<'a>> {
        let mut parts = BTreeMap::<K, Vec<Row<'_>>>::new();
        for row in self.rows {
            parts.entry(key(&row)).or_default().push(row);
        }
        parts
            .into_values()
            .map(|rows| Table { rows, suspected: self.suspected.clone(), ..self })
            .collect()
    }
}

/// Finds the last parameter that has outliers: words that are too frequent to be its values.
/// Returns its position and these words.
fn last_outliers(parameters: &[Column]) -> Option<(usize, BTreeSet<u32>)> {
    parameters
        .iter()
        .rev()
        .map(|column| (column.position, column.outliers().collect::<BTreeSet<_>>()))
        .find(|(_, outliers)| !outliers.is_empty())
}

fn template(example: &[Token<'_>], parameters: &[Column]) -> (String, u64) {
    let mut tokens = example.to_vec();
    for parameter in parameters {
        tokens[parameter.position].text = WILDCARD;
    }
    let wildcards = tokens.iter().filter(|token| token.text == WILDCARD).zip(0..u64::BITS);
    let word_wildcards = wildcards.filter(|(token, _)| token.kind == TokenKind::Word);
    (tokens.iter().map(|token| token.text).collect(), word_wildcards.map(|(_, bit)| 1 << bit).sum())
}
