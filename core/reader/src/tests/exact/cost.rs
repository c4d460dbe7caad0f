//! Cost is computed from the tokens and the prices of their time (decision 0124).

use tributary_model::{
    Amount, Date, Delta, DeltaSet, Family, Group, Labels, Layout, MetricViews, ModelPrice,
    ModelTime, PriceList, SPAN_WEIGHT, TokenKind, WindowEnd,
};

use super::{
    HOUR_S, OtherCores, World, ask, assert_close, deltas, floats, merged, spans, steps, time_at,
    values,
};
use crate::Reader;

const COST: &str = "$model_cost_dollars_total";
const END_S: i64 = 2 * HOUR_S;

fn group(family: Family, model: &str) -> Group {
    let dimensions = Labels::from_pairs([("gen_ai.request.model", model), ("team", "search")]);
    Group { family, service: "assistant".into(), dimensions, ..Group::default() }
}

/// The token deltas of a model. Each window has a million input tokens, of which 400,000 are read
/// from the cache and 100,000 are written to it, and 200,000 output tokens.
fn tokens(model: &str) -> DeltaSet {
    let counts = TokenKind::ALL.into_iter().zip([1_000_000, 400_000, 100_000, 200_000, 50_000]);
    merged(counts.map(|(kind, count)| {
        let sum = Amount::from_whole(count).0 * u128::from(SPAN_WEIGHT);
        let delta = Delta { count: SPAN_WEIGHT, spans: 1, sum, ..Delta::default() };
        let windows =
            (10..=END_S).step_by(10).map(|end_s| (WindowEnd::at(time_at(end_s)), delta.clone()));
        deltas(&Layout::default(), group(kind.family(), model), windows.collect())
    }))
}

/// With a factor of 1, the tokens of a window cost 0.5 × 2 + 0.4 × 0.5 + 0.1 × 3 + 0.2 × 10 = 3.5.
fn price(model: &str, from_s: Option<i64>, factor: f64) -> ModelPrice {
    ModelPrice {
        model: model.into(),
        from: from_s.map(|time_s| Date(time_at(time_s))),
        input: 2.0 * factor,
        cache_read: Some(0.5 * factor),
        cache_write: Some(3.0 * factor),
        output: Some(10.0 * factor),
    }
}

fn source(world: &World, prices: &[ModelPrice]) -> Reader {
    let views = MetricViews { prices: PriceList(prices.into()), ..MetricViews::default() };
    world.source_with_views(views)
}

#[tokio::test(start_paused = true)]
async fn each_token_has_the_price_of_its_time_in_every_kind_of_query() {
    let world = World::with(tokens("large"), END_S).await;
    let source = source(&world, &[price("large", None, 1.0), price("large", Some(HOUR_S), 2.0)]);
    let at = steps(HOUR_S - 600, HOUR_S + 600, 600);
    let increases = [120.0 * 3.5, 120.0 * 3.5, 60.0 * 3.5 + 60.0 * 7.0];
    let totals = [300.0 * 3.5, 360.0 * 3.5, 360.0 * 3.5 + 60.0 * 7.0];
    for _ in ["in the head", "after a checkpoint"] {
        for source in [&source, &OtherCores::without_losses(&source)] {
            for (query, expected) in [
                (format!("sum(increase({COST}[20m]))"), increases),
                (format!("sum by (team) (rate({COST}{{team='search'}}[20m])) * 1200"), increases),
                (format!("sum without (token_type) (increase({COST}[20m]))"), increases),
                (format!("sum({COST})"), totals),
                (format!("sum({COST} - {COST} offset 20m)"), increases),
                (format!("sum(max_over_time({COST}[5m]))"), totals),
                (format!("max(increase({COST}{{token_type='input'}}[10s]))"), [1.0, 1.0, 2.0]),
                (
                    format!("sum by (token_type) (increase({COST}{{token_type=~'.*read'}}[10s]))"),
                    [0.2, 0.2, 0.4],
                ),
            ] {
                let answer = ask(source, &query, at).await;
                assert_close(&floats(&answer), &expected);
                assert_eq!(answer.warnings, [], "{query}");
            }
        }
        world.compact().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_model_without_a_price_is_not_free() {
    let world = World::with(merged([tokens("large"), tokens("new")]), END_S).await;
    let source = source(&world, &[price("large", None, 1.0), price("new", Some(HOUR_S), 1.0)]);
    let new_model_query =
        |metric| format!("sum(increase({metric}{{gen_ai_request_model='new'}}[20m]))");
    let before = steps(HOUR_S - 600, HOUR_S - 600, 1);
    let across = steps(HOUR_S + 600, HOUR_S + 600, 1);
    let after = steps(END_S, END_S, 1);
    for (at, dollars, unpriced) in
        [(before, &[][..], &[144e6][..]), (across, &[210.0], &[72e6]), (after, &[420.0], &[])]
    {
        let answer = ask(&source, &new_model_query(COST), at).await;
        assert_close(&floats(&answer), dollars);
        let warns = answer
            .warnings
            .iter()
            .any(|text| text.text.contains(r#"lacks tokens of "new", which"#));
        assert_eq!(warns, !unpriced.is_empty(), "{answer:?}");
        assert_close(
            &values(&source, &new_model_query("$model_unpriced_tokens_total"), at).await,
            unpriced,
        );
    }
}

#[tokio::test(start_paused = true)]
async fn only_tokens_without_a_price_cause_a_warning_and_samples_have_none() {
    let world = World::with(merged([tokens("large"), tokens("new")]), END_S).await;
    let source = source(&world, &[price("large", Some(0), 1.0)]);
    let at = steps(HOUR_S, HOUR_S, 1);
    let priced = format!("sum(increase({COST}{{gen_ai_request_model='large'}}[5h]))");
    assert_eq!(ask(&source, &priced, at).await.warnings, []);
    let late = self::source(&world, &[price("large", Some(3 * HOUR_S), 1.0)]);
    assert_eq!(values(&late, &priced, steps(4 * HOUR_S, 4 * HOUR_S, 1)).await, [0.0; 0]);
    let samples = ask(&source, COST, at).await;
    assert!(samples.warnings.is_empty() && samples.infos[0].contains("no price"), "{samples:?}");
}

#[tokio::test(start_paused = true)]
async fn the_times_of_calls_are_histograms_beside_the_sums() {
    let model_spans = |time, ms| {
        spans(&group(Family::Model(time), "large"), (10..=600).step_by(10).map(|end_s| (end_s, ms)))
    };
    let content = [
        tokens("large"),
        model_spans(ModelTime::Call, 3000),
        model_spans(ModelTime::FirstToken, 300),
    ];
    let world = World::with(merged(content), END_S).await;
    let at = steps(600, 600, 1);
    for _ in ["in the head", "after a checkpoint"] {
        let source = world.source();
        let median =
            "histogram_quantile(0.5, sum by (le) (rate($model_first_token_latency_bucket[5m])))";
        let found = values(&source, median, at).await[0];
        assert!((285.0..315.0).contains(&found), "{found}");
        assert_eq!(values(&source, "$model_calls_total", at).await, [60.0]);
        assert_eq!(values(&source, "count({__name__=~'.*_total'})", at).await, [6.0]);
        assert_eq!(values(&source, "sum({__name__=~'.*_count'})", at).await, [120.0]);
        world.compact().await;
    }
}
