//! Converts responses to the messages of `query.proto` and back. Decoding validates what protobuf
//! cannot, beginning with whether the response is of the kind that the request asked for.

use std::collections::HashMap;
use std::sync::Arc;

use tributary_model::codec::DecodeError::{self, Bad};
use tributary_model::codec::{Reader, Writer};
use tributary_model::{Exemplar, Labels, NativeHistogram, SampleValue, SpanIds};
use tributary_proto::query::answer::Kind;
use tributary_proto::{ProducerId, query as proto};
use tributary_query::source::{ExemplarSet, Series, SeriesExemplars};
use tributary_query::{MemoryCheck, MemoryDenied, NativeColumn, SharedHistogram};
use tributary_store::{Completeness, NameFilter, RetentionCutoffs, TenantContent};
use tributary_time::{Millis, Timestamp};

use super::packed_rows::{read_differences, read_row, write_differences, write_row};
use super::requests::{read_cutoffs, read_delete, write_cutoffs, write_delete};
use crate::reading::UsedBounds;
use crate::series::shard_reader::PartOfSeries;
use crate::sums::adder::Findings;
use crate::sums::deleted::DeletedServices;
use crate::sums::job::{NodeSums, PartialSums};

type Result<T> = std::result::Result<T, AnswerError>;

/// The reason why a response could not be decoded.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum AnswerError {
    #[error(transparent)]
    Invalid(#[from] DecodeError),
    /// The decoded response would exceed the query's memory. Labels, rows and histograms take many
    /// times as much memory as their encoding.
    #[error(transparent)]
    Memory(#[from] MemoryDenied),
}

pub(crate) const WRONG_KIND: AnswerError =
    AnswerError::Invalid(Bad("kind of answer for this request"));

/// The state of a shard that a query needs before it reads any data.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ShardState {
    pub(crate) completeness: Completeness,
    pub(crate) cutoffs: RetentionCutoffs,
    pub(crate) bounds: Vec<UsedBounds>,
    pub(crate) deletes: Vec<DeletedServices>,
    /// `None` from a core of release 0.2.0 or earlier.
    pub(crate) history_revision: Option<u64>,
    /// What the tenant has in the shard. `None` from a core of release 0.2.0 or earlier.
    pub(crate) content: Option<TenantContent>,
}

pub(crate) fn write_open(states: impl Iterator<Item = ShardState>) -> Kind {
    let mut shards = Vec::new();
    for ShardState { completeness, cutoffs, bounds, deletes, history_revision, content } in states {
        let bounds = bounds
            .into_iter()
            .map(|(used_at, bounds_ns)| proto::UsedBounds { used_ms: used_at.as_ms(), bounds_ns });
        let watermarks = completeness.live.iter().map(|&(producer, time)| proto::Watermark {
            producer: producer.to_bytes().to_vec().into(),
            time_ms: time.as_ms(),
        });
        shards.push(proto::ShardState {
            bounds: bounds.collect(),
            complete_to_ms: completeness.complete_to.map(Timestamp::as_ms),
            watermarks: watermarks.collect(),
            cutoffs: Some(write_cutoffs(cutoffs)),
            deletes: deletes.into_iter().map(write_delete).collect(),
            history_revision,
            content: content.map(write_content),
        });
    }
    Kind::Open(proto::OpenResponse { shards })
}

pub(crate) fn read_open(answer: Kind, shards: usize) -> Result<Vec<ShardState>> {
    let Kind::Open(answer) = answer else { return Err(WRONG_KIND) };
    check(answer.shards.len() == shards, "number of shards")?;
    let watermark = |proto::Watermark { producer, time_ms }| {
        Ok((ProducerId::from_bytes(&producer).ok_or(Bad("producer"))?, Timestamp::from_ms(time_ms)))
    };
    let state = |state: proto::ShardState| {
        let live = state.watermarks.into_iter().map(watermark).collect::<Result<_>>()?;
        let complete_to = state.complete_to_ms.map(Timestamp::from_ms);
        let completeness = Completeness { complete_to, live };
        let cutoffs = read_cutoffs(state.cutoffs)?;
        let deletes = state.deletes.into_iter().map(|delete| Ok(read_delete(delete)?));
        let deletes = deletes.collect::<Result<_>>()?;
        let bounds = state
            .bounds
            .into_iter()
            .map(|used| (Timestamp::from_ms(used.used_ms), used.bounds_ns))
            .collect();
        let history_revision = state.history_revision;
        let content = state.content.map(read_content);
        Ok(ShardState { completeness, cutoffs, bounds, deletes, history_revision, content })
    };
    answer.shards.into_iter().map(state).collect()
}

fn write_content(content: TenantContent) -> proto::TenantContent {
    let TenantContent { has_groups, has_otlp_counters, metrics, metrics_from } = content;
    proto::TenantContent {
        has_groups,
        has_otlp_counters,
        metrics_low: metrics.0 as u64,
        metrics_high: (metrics.0 >> 64) as u64,
        metrics_from_ms: (metrics_from > Timestamp::MIN).then_some(metrics_from.as_ms()),
    }
}

fn read_content(content: proto::TenantContent) -> TenantContent {
    let metrics = u128::from(content.metrics_high) << 64 | u128::from(content.metrics_low);
    TenantContent {
        has_groups: content.has_groups,
        has_otlp_counters: content.has_otlp_counters,
        metrics: NameFilter(metrics),
        metrics_from: content.metrics_from_ms.map_or(Timestamp::MIN, Timestamp::from_ms),
    }
}

pub(crate) fn write_series(part: &PartOfSeries) -> Kind {
    let mut rows = Writer::new();
    let mut last_times: Option<&Arc<[Timestamp]>> = None;
    let mut series = Vec::with_capacity(part.series.len());
    for Series { times, values, natives, complete_to, .. } in &part.series {
        let has_own_times = last_times.is_none_or(|last| !Arc::ptr_eq(last, times));
        last_times = Some(times);
        if has_own_times {
            write_differences(times.iter().map(|time| time.as_ms()), &mut rows);
        }
        write_row(values, &mut rows);
        series.push(proto::Series {
            own_timestamps: has_own_times.then_some(times.len() as u32),
            complete_to_ms: complete_to.map(Timestamp::as_ms),
            histograms: write_natives(natives).into(),
        });
    }
    Kind::Series(proto::SeriesResponse {
        series,
        labels: Some(write_label_sets(part.series.iter().map(|series| &series.labels))),
        rows: rows.into_bytes().into(),
        has_span_metrics: part.has_span_metrics,
    })
}

pub(crate) fn read_series(answer: Kind, memory: &MemoryCheck) -> Result<PartOfSeries> {
    let Kind::Series(answer) = answer else { return Err(WRONG_KIND) };
    let labels = read_label_sets(answer.labels, memory)?;
    check(labels.len() == answer.series.len(), "number of label sets")?;
    let mut rows = Reader::new(&answer.rows);
    let mut times: Arc<[Timestamp]> = Arc::from([]);
    let mut all = Vec::with_capacity(labels.len());
    for (series, labels) in answer.series.iter().zip(labels) {
        if let Some(len) = series.own_timestamps {
            let mut own = Vec::with_capacity(rows.left().min(len as usize));
            read_differences(&mut rows, len as usize, |ms| own.push(Timestamp::from_ms(ms)))?;
            times = own.into();
        }
        memory.check_more(times.len() * size_of::<f64>())?;
        let values = read_row(&mut rows, times.len())?;
        let natives = read_natives(&series.histograms, times.len(), memory)?;
        let complete_to = series.complete_to_ms.map(Timestamp::from_ms);
        all.push(Series { labels, times: times.clone(), values, natives, complete_to });
    }
    rows.finish()?;
    Ok(PartOfSeries { series: all, has_span_metrics: answer.has_span_metrics })
}

fn write_natives(natives: &NativeColumn) -> Vec<u8> {
    let mut w = Writer::new();
    let mut last: Option<&SharedHistogram> = None;
    for (index, histogram) in natives.iter() {
        let is_repeated = last.is_some_and(|last| last.is_same(histogram));
        last = Some(histogram);
        w.varint_u64(index as u64 * 2 + u64::from(is_repeated));
        if !is_repeated {
            let mut encoded = Writer::new();
            histogram.encode(&mut encoded);
            w.bytes(&encoded.into_bytes());
        }
    }
    w.into_bytes()
}

fn read_natives(bytes: &[u8], samples: usize, memory: &MemoryCheck) -> Result<NativeColumn> {
    let mut r = Reader::new(bytes);
    let mut natives = NativeColumn::default();
    let mut last = None;
    while !r.is_empty() {
        let head = r.varint()? as usize;
        check(head / 2 < samples, "index of a histogram")?;
        if head.is_multiple_of(2) {
            last = Some(SharedHistogram::new(NativeHistogram::decode(r.bytes()?)?, memory)?);
        }
        natives.set(head / 2, last.clone());
    }
    Ok(natives)
}

pub(crate) fn write_exemplars(set: &ExemplarSet) -> Kind {
    let exemplar = |&Exemplar { duration_ns, end, ids }: &Exemplar| proto::Exemplar {
        duration_ns,
        end_ms: end.as_ms(),
        trace_id: ids.trace.to_vec().into(),
        span_id: ids.span.to_vec().into(),
    };
    let series = set.series.iter().map(|series| {
        let mut w = Writer::new();
        for (time, exemplar) in &series.sample_exemplars {
            w.signed(time.as_ms());
            SampleValue::from(exemplar).encode(&mut w);
        }
        let exemplars = series.exemplars.iter().map(exemplar).collect();
        proto::SeriesExemplars {
            exemplars,
            unit_ns: series.unit_ns,
            of_samples: w.into_bytes().into(),
        }
    });
    Kind::Exemplars(proto::ExemplarsResponse {
        series: series.collect(),
        labels: Some(write_label_sets(set.series.iter().map(|series| &series.labels))),
        infos: set.infos.clone(),
    })
}

pub(crate) fn read_exemplars(answer: Kind, memory: &MemoryCheck) -> Result<ExemplarSet> {
    let Kind::Exemplars(answer) = answer else { return Err(WRONG_KIND) };
    let labels = read_label_sets(answer.labels, memory)?;
    check(labels.len() == answer.series.len(), "number of label sets")?;
    let exemplar = |proto::Exemplar { duration_ns, end_ms, trace_id, span_id }| {
        let trace = trace_id[..].try_into().map_err(|_| Bad("trace id"))?;
        let span = span_id[..].try_into().map_err(|_| Bad("span id"))?;
        Ok(Exemplar { duration_ns, end: Timestamp::from_ms(end_ms), ids: SpanIds { trace, span } })
    };
    let series = answer.series.into_iter().zip(labels).map(|(series, labels)| {
        let exemplars = series.exemplars.into_iter().map(exemplar).collect::<Result<_>>()?;
        let mut r = Reader::new(&series.of_samples);
        let mut sample_exemplars = Vec::new();
        while !r.is_empty() {
            let time = Timestamp::from_ms(r.signed()?);
            let value = SampleValue::decode(&mut r)?;
            sample_exemplars.push((time, value.exemplar().ok_or(Bad("exemplar"))?));
        }
        Ok(SeriesExemplars { labels, exemplars, unit_ns: series.unit_ns, sample_exemplars })
    });
    let series = series.collect::<Result<_>>()?;
    Ok(ExemplarSet { series, warnings: Vec::new(), infos: answer.infos })
}

pub(crate) fn write_sums(answer: NodeSums) -> Kind {
    let PartialSums { outputs, findings } = match answer {
        NodeSums::Sums(sums) => sums,
        NodeSums::LackingLabel(label) => return Kind::LackingLabel(label),
    };
    Kind::Sums(proto::SumsResponse {
        labels: Some(write_label_sets(outputs.iter().map(|(labels, _)| labels))),
        sums: outputs.into_iter().map(|(_, sums)| sums).collect(),
        first_sample_ms: findings.first_sample.map(Timestamp::as_ms),
        wider_window_ms: findings.wider_window.map(Millis::as_ms),
        has_other_bounds: findings.has_other_bounds,
    })
}

/// Decodes a response with sums. The sums themselves stay encoded, and are validated when they are
/// added up.
pub(crate) fn read_sums(answer: Kind, memory: &MemoryCheck) -> Result<NodeSums> {
    let answer = match answer {
        Kind::Sums(answer) => answer,
        Kind::LackingLabel(label) => return Ok(NodeSums::LackingLabel(label)),
        _ => return Err(WRONG_KIND),
    };
    let labels = read_label_sets(answer.labels, memory)?;
    check(labels.len() == answer.sums.len(), "number of label sets")?;
    check(answer.wider_window_ms.is_none_or(|width_ms| width_ms > 0), "width of windows")?;
    let findings = Findings {
        first_sample: answer.first_sample_ms.map(Timestamp::from_ms),
        wider_window: answer.wider_window_ms.map(Millis::from_ms),
        has_other_bounds: answer.has_other_bounds,
    };
    let outputs = labels.into_iter().zip(answer.sums).collect();
    Ok(NodeSums::Sums(PartialSums { outputs, findings }))
}

pub(crate) fn read_fields(answer: Kind) -> Result<Vec<String>> {
    let Kind::Fields(fields) = answer else { return Err(WRONG_KIND) };
    Ok(fields.names)
}

pub(crate) fn read_statistics(answer: Kind, shards: usize) -> Result<Vec<proto::ShardStatistics>> {
    let Kind::Statistics(answer) = answer else { return Err(WRONG_KIND) };
    check(answer.shards.len() == shards, "number of shards")?;
    Ok(answer.shards)
}

pub(crate) fn write_label_sets<'a>(all: impl Iterator<Item = &'a Labels>) -> proto::LabelSets {
    let mut sets = proto::LabelSets::default();
    let mut known = HashMap::new();
    for labels in all {
        sets.sizes.push(labels.len() as u32);
        for text in labels.iter().flat_map(|(name, value)| [name, value]) {
            sets.indexes.push(*known.entry(text).or_insert_with(|| {
                sets.texts.push(text.to_owned());
                sets.texts.len() as u32 - 1
            }));
        }
    }
    sets
}

pub(crate) fn read_label_sets(
    sets: Option<proto::LabelSets>,
    memory: &MemoryCheck,
) -> Result<Vec<Labels>> {
    let proto::LabelSets { texts, sizes, indexes } = sets.ok_or(Bad("labels: missing"))?;
    let labels: usize = sizes.iter().map(|size| *size as usize).sum();
    check(indexes.len() == 2 * labels, "number of labels")?;
    check(indexes.iter().all(|index| (*index as usize) < texts.len()), "index of a text")?;
    let text = |index: u32| &texts[index as usize];
    memory.check_more(indexes.iter().map(|index| text(*index).len()).sum())?;
    let mut pairs = indexes.as_chunks().0.iter().map(|&[name, value]| (text(name), text(value)));
    Ok(sizes.iter().map(|size| Labels::from_pairs(pairs.by_ref().take(*size as usize))).collect())
}

pub(crate) fn check(is_valid: bool, what: &'static str) -> Result<()> {
    if is_valid { Ok(()) } else { Err(Bad(what).into()) }
}
