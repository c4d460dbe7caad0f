//! Compares searches of index parts with a test of every single series.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use tributary_model::codec::hex;
use tributary_selection::{MatchOp, Matcher};

use super::*;
use crate::family::Damaged;

type TestSeries = BTreeMap<u128, BTreeMap<&'static str, String>>;

fn part(series: &TestSeries) -> Vec<Vec<u8>> {
    // In reverse order, as the order must not matter.
    build(series.iter().rev().map(|(id, terms)| {
        (*id, &b"labels"[..], terms.iter().map(|(field, value)| (*field, value.as_str())))
    }))
}

/// Searches a part, and returns the matching ids. Every field whose name begins with a label's name
/// may carry that label.
fn search(part: &[Vec<u8>], matchers: &[Matcher]) -> Result<Vec<u128>, Damaged> {
    let directory = Directory::decode(&part[0])?;
    let carries: Vec<_> =
        matchers.iter().map(|m| |field: &str| field.starts_with(m.name())).collect();
    let conditions: Vec<_> = matchers
        .iter()
        .zip(&carries)
        .map(|(matcher, carries)| Condition { matcher, carries })
        .collect();
    let Some(search) = Search::new(&directory, &conditions) else { return Ok(Vec::new()) };
    let decode = |row: &u32| TermRow::decode(*row, &part[*row as usize]).map(Into::into);
    let rows: Vec<_> = search.rows().iter().map(decode).collect::<Result<_, _>>()?;
    let found = search.series_refs(&rows)?;
    let mut ids = Vec::new();
    for number in found.rows() {
        let row = MemberRow::decode(*number, &part[*number as usize])?.into();
        for member in found.members(*number, &row) {
            ids.push(member?.id);
        }
    }
    Ok(ids)
}

/// The result that a search must have, found by testing each series.
fn expected(series: &TestSeries, matchers: &[Matcher]) -> Vec<u128> {
    let fields: BTreeSet<&str> = series
        .values()
        .flatten()
        .filter(|(_, value)| !value.is_empty())
        .map(|(field, _)| *field)
        .collect();
    let passes = |terms: &BTreeMap<&str, String>, m: &Matcher| {
        let value = |field: &&str| terms.get(*field).map_or("", String::as_str);
        let carrying: Vec<_> = fields.iter().filter(|field| field.starts_with(m.name())).collect();
        match carrying[..] {
            [] => m.matches(""),
            [field] => m.matches(value(field)),
            _ => m.matches("") || carrying.into_iter().any(|field| m.matches(value(field))),
        }
    };
    let matching = series.iter().filter(|(_, terms)| matchers.iter().all(|m| passes(terms, m)));
    matching.map(|(id, _)| *id).collect()
}

fn matcher(name: &str, op: MatchOp, value: &str) -> Matcher {
    Matcher::new(name, op, value).expect("valid")
}

/// Ids that are distributed like hashes.
fn id(number: usize) -> u128 {
    (number as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
}

const VALUES: [&str; 9] = ["", "a", "b", "ab", "a\0", "GET /a", "GET /b", "é", "\u{10ffff}"];
const PATTERNS: [&str; 12] =
    ["", "a", "a|b", "GET /.*", ".*", ".+", "a.*", "(?i)A|get /B", "[^a]*", "a?", "é|.", "x|y"];

fn series() -> impl Strategy<Value = TestSeries> {
    let value = || prop::option::of(select(&VALUES[..]).prop_map(String::from));
    vec((value(), value(), value(), any::<bool>()), 0..30).prop_map(|series| {
        let terms = |(at, (one, other, alone, own)): (usize, (Option<String>, _, _, bool))| {
            let terms = [
                ("one", one),
                ("one\u{1}other", other),
                ("two", alone),
                ("unique", own.then(|| format!("a{at}"))),
            ];
            let terms = terms.into_iter().filter_map(|(field, value)| Some((field, value?)));
            (id(at), terms.collect())
        };
        series.into_iter().enumerate().map(terms).collect()
    })
}

fn matchers() -> impl Strategy<Value = Vec<Matcher>> {
    let name = select(&["one", "two", "unique", "none"][..]);
    let plain = (select(&[MatchOp::Equal, MatchOp::NotEqual][..]), select(&VALUES[..]));
    let regex = (select(&[MatchOp::Regex, MatchOp::NotRegex][..]), select(&PATTERNS[..]));
    let any_matcher = (name, prop_oneof![plain, regex]);
    vec(any_matcher.prop_map(|(name, (op, value))| matcher(name, op, value)), 0..4)
}

proptest! {
    #[test]
    fn a_search_finds_what_testing_each_series_finds(series in series(), matchers in matchers()) {
        prop_assert_eq!(search(&part(&series), &matchers), Ok(expected(&series, &matchers)));
    }

    #[test]
    fn merged_parts_equal_one_built_at_once(
        series in series(),
        parts in vec(vec(any::<Index>(), 0..20), 0..4),
    ) {
        let all_series: Vec<_> = series.into_iter().collect();
        let pick = |chosen: &Vec<Index>| -> TestSeries {
            if all_series.is_empty() {
                return TestSeries::new();
            }
            chosen.iter().map(|index| index.get(&all_series).clone()).collect()
        };
        let parts: Vec<TestSeries> = parts.iter().map(pick).collect();
        let merged = merge(&parts.iter().map(part).collect::<Vec<_>>());
        prop_assert_eq!(merged, Ok(part(&parts.into_iter().flatten().collect())));
    }
}

/// Enough series for several rows of each kind.
fn many() -> TestSeries {
    let terms = |at: usize| {
        BTreeMap::from([
            ("kind", ["client", "server"][at % 2].into()),
            ("name", format!("GET /{at:05}")),
            ("region", if at.is_multiple_of(100) { "eu".into() } else { String::new() }),
        ])
    };
    (0..9000).map(|at| (id(at), terms(at))).collect()
}

#[test]
fn a_search_reads_only_rows_that_may_match() {
    let series = many();
    let part = part(&series);
    let directory = Directory::decode(&part[0]).expect("its own");
    assert!(directory.rows_for_field("name").len() > 2);
    let rows = |op, value| {
        let matcher = matcher("name", op, value);
        let alone = std::slice::from_ref(&matcher);
        assert_eq!(search(&part, alone), Ok(expected(&series, alone)));
        let condition = Condition { matcher: &matcher, carries: &|field| field == "name" };
        Search::new(&directory, &[condition]).map_or(0, |search| search.rows().len())
    };
    assert_eq!(rows(MatchOp::Equal, "GET /00007"), 1);
    assert_eq!(rows(MatchOp::NotEqual, "GET /00007"), 1);
    assert_eq!(rows(MatchOp::Regex, "GET /00007|GET /08999"), 2);
    assert_eq!(rows(MatchOp::Regex, "GET /0010.*"), 1);
    assert_eq!(rows(MatchOp::Regex, ".*7"), directory.rows_for_field("name").len());
    assert_eq!(rows(MatchOp::Regex, ".*"), 0);
}

#[test]
fn many_series_can_be_merged() {
    let series = many();
    let mut thirds = [TestSeries::new(), TestSeries::new(), TestSeries::new()];
    for (at, (id, terms)) in series.iter().enumerate() {
        thirds[at * 7 % 3].insert(*id, terms.clone());
    }
    assert_eq!(merge(&thirds.each_ref().map(part)), Ok(part(&series)));
}

#[test]
fn largest_values_have_the_most_series() {
    let part = part(&many());
    let directory = Directory::decode(&part[0]).expect("its own");
    assert_eq!(directory.series_refs(), 9000);
    let fields = directory.fields().iter().map(|field| (field.name.as_str(), field.values));
    assert_eq!(fields.collect::<Vec<_>>(), [("kind", 2), ("name", 9000), ("region", 1)]);
    let top = |field| {
        let rows =
            directory.rows_for_field(field).map(|row| &part[row as usize]).collect::<Vec<_>>();
        largest(&directory, field, &rows, 2).expect("its own")
    };
    assert_eq!(top("kind"), [("client".into(), 4500), ("server".into(), 4500)]);
    assert_eq!(top("name"), [("GET /00000".into(), 1), ("GET /00001".into(), 1)]);
    assert_eq!(top("region"), [("eu".into(), 90)]);
    assert!(top("zone").is_empty());
}

fn three() -> Vec<Vec<u8>> {
    build([
        (7, &b"seven"[..], vec![("service", "cart"), ("name", "GET /")]),
        (3, b"three", vec![("service", "cart"), ("name", "GET /a"), ("region", "eu")]),
        (1 << 100, b"", vec![("service", "shop"), ("name", "GET /a")]),
    ])
}

#[test]
fn damaged_rows_are_errors() {
    let part = three();
    let matchers = [matcher("service", MatchOp::Equal, "cart")];
    assert_eq!(search(&part, &matchers), Ok(vec![3, 7]));
    for row in 0..part.len() {
        for bit in 0..part[row].len() * 8 {
            let mut part = part.clone();
            part[row][bit / 8] ^= 1 << (bit % 8);
            assert!(search(&part, &matchers).is_err(), "bit {bit} of row {row}");
            assert!(merge(&[part]).is_err(), "bit {bit} of row {row}");
        }
    }
}

#[test]
fn missing_and_swapped_rows_are_errors() {
    let part = three();
    for row in 0..part.len() {
        let mut fewer = part.clone();
        fewer.remove(row);
        assert!(merge(&[fewer]).is_err(), "row {row}");
        let mut exchanged = part.clone();
        exchanged.swap(row, (row + 1) % part.len());
        assert!(merge(&[exchanged.clone()]).is_err(), "row {row}");
        let matchers = [matcher("service", MatchOp::Equal, "cart")];
        assert!(search(&exchanged, &matchers).is_err(), "row {row}");
    }
    let directory = Directory::decode(&part[0]).expect("its own");
    let matcher = matcher("service", MatchOp::Equal, "cart");
    let condition = Condition { matcher: &matcher, carries: &|field| field == "service" };
    let search = Search::new(&directory, &[condition]).expect("may be there");
    assert!(search.series_refs(&[]).is_err());
}

#[test]
fn the_bytes_are_pinned() {
    assert_eq!(three().iter().map(|row| hex(row)).collect::<Vec<_>>(), PINNED);
}

const PINNED: [&str; 3] = [
    "01000303046e616d650206726567696f6e01077365727669636502010a6e616d65ff474554202faa866567",
    "01016a03000000000000000000000000000000010000611141c320c0f5f2ffffc0c2d0c5001093290001651141ffc0cbc4c8d7c2001081c7c5001089c4ce004d010673631102ffc0c2cac8e2c7c2040001011b2b73726e110306000000000000005500000000000000980c6f8e3a300000010000000000010010000000000002003a300000010000000000010010000000010002003a30000001000000000001001000000000000100f9223848",
    "010203000000000000000000000000000000030000000000000000000000000000000700000010000000000000000000000000050000000a0000000a0000007468726565736576656e28ff5e25",
];

/// Thirty times the fields would take 900 times as long if each field looked at all series.
#[test]
fn a_part_with_very_many_fields_is_built_in_linear_time() {
    let names: Vec<_> = (0..120_000).map(|number| format!("l{number}")).collect();
    let timed = |fields: &[String]| {
        let began = std::time::Instant::now();
        build(fields.iter().zip(0..).map(|(name, id)| (id, &[][..], [(name.as_str(), "v")])));
        began.elapsed()
    };
    let few = timed(&names[..4_000]);
    let many = timed(&names);
    assert!(many < 300 * few, "{few:?} for a thirtieth, and {many:?} for all");
}
