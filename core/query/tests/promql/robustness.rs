//! No text makes the engine panic, or contradict itself.

use crate::support::MemorySource;
use tributary_model::{Labels, Tenant};
use tributary_query::{Engine, Error, Params, Steps};
use tributary_time::{Millis, Timestamp};
use tributary_traffic::Rng;

const SEEDS: [&str; 10] = [
    r#"sum by (le, "a b") (rate(a_bucket{job=~"a.*",b!='c'}[5m] offset -1m)) / 2"#,
    "histogram_quantile(0.9, sum without(a) (rate(a_bucket[1h30m]))) > bool 1e3",
    "a and on(x) b or ignoring(y) a unless b",
    "-foo @ 1.5 ^ +bar[5m:30s] @ end() offset 1y # comment\n",
    r#"{"na\x41me", `raw`="\u00e9\"", c!~"x|y"} == 0x1F"#,
    "label_replace(up, \"a\", \"$1\", \"b\", '(.*)') atan2 inf % nan",
    "count_values('v', foo) + quantile(0.1, bar) fill(0) baz",
    "{a=\"1\" or b=\"2\", c=\"é\"} * 1ms2s",
    "avg(a) - min(b) * max by (x) (a) % count(b) ^ vector(time()) <= a == bool 2",
    "increase(a[2m] offset 30s) != on(x) delta(b[90s])",
];

const PIECES: [&str; 30] = [
    "(",
    ")",
    "[",
    "]",
    "{",
    "}",
    "\"",
    "'",
    "`",
    "\\",
    "#",
    "\n",
    ":",
    ",",
    "-",
    "1e309",
    "inf",
    " offset ",
    "@",
    "é",
    "\u{0}",
    "99999999999y",
    " or ",
    "0x",
    "a",
    "b",
    " on(x) ",
    "bool ",
    "rate(",
    "sum(",
];

fn mutated(seed: &str, rng: &mut Rng) -> String {
    let mut text: Vec<char> = seed.chars().collect();
    for _ in 0..=rng.below(6) {
        let at = rng.below(text.len() + 1);
        let until = (at + rng.below(8)).min(text.len());
        match rng.below(3) {
            0 => drop(text.drain(at..until)),
            1 => {
                let copy: Vec<char> = text[at..until].to_vec();
                let to = rng.below(text.len() + 1);
                text.splice(to..to, copy);
            }
            _ => {
                text.splice(at..until, rng.one_of(&PIECES).chars());
            }
        }
    }
    text.into_iter().collect()
}

/// `PROMQL_FUZZ_ROUNDS` asks for more rounds.
#[tokio::test]
async fn mutated_queries_are_answered_or_refused() {
    let source = MemorySource::default();
    for (name, x) in [("a", "1"), ("a", "2"), ("b", "1"), ("a_bucket", "1")] {
        let labels = Labels::from_pairs([("__name__", name), ("x", x), ("le", "+Inf")]);
        let samples = (0..20).map(|i| (Timestamp::from_secs(i * 15), (i % 7) as f64)).collect();
        source.add(labels, samples, (x == "2").then_some(Timestamp::from_secs(200)));
    }
    let rounds = std::env::var("PROMQL_FUZZ_ROUNDS").ok().and_then(|n| n.parse().ok());
    let engine = Engine::default();
    let tenant = Tenant::default();
    let params = Params::default();
    let steps = Steps {
        start: Timestamp::EPOCH,
        end: Timestamp::from_secs(330),
        step: Millis::from_secs(30),
    };
    let mut rng = Rng::new(1);
    let mut answered = 0;
    for round in 0..rounds.unwrap_or(1_500) {
        let query = mutated(SEEDS[round % SEEDS.len()], &mut rng);
        let instant =
            engine.instant(&source, &tenant, &query, Timestamp::from_secs(300), &params).await;
        let range = engine.range(&source, &tenant, &query, steps, &params).await;
        for answer in [instant, range] {
            match answer {
                Ok(_) => answered += 1,
                Err(e) => {
                    let ours = matches!(e, Error::Internal(_))
                        || e.to_string().contains("the parser failed");
                    assert!(!ours, "{query:?}: {e}");
                }
            }
        }
    }
    assert!(answered > 0, "no mutation made sense");
}
