//! Sends batches as an edge does: each shard gets its next batch once it has acknowledged the last
//! one.

use std::time::Instant;

use serde::Serialize;
use tributary_bench::cpu;
use tributary_microbench::BatchSender;
use tributary_model::{DeltaSet, GroupContent, WindowEnd};
use tributary_store::StoreHandle;
use tributary_time::Timestamp;
use tributary_traffic::series::{Feed, Shape, Summary, Survey, Window};

use super::groups::{Groups, weighed};

#[derive(Serialize)]
pub(crate) struct Used {
    pub(crate) seconds: f64,
    /// The CPU time of all threads except the one that generates the values and their batches.
    pub(crate) store_cpu_seconds: f64,
    pub(crate) batches: u64,
    pub(crate) batch_bytes: u64,
}

pub(crate) async fn feed(
    store: &StoreHandle,
    groups: &Groups,
    shape: &Shape,
    flush_windows: u32,
) -> anyhow::Result<(Summary, Used)> {
    let began = Instant::now();
    let before = cpu::other_threads_seconds()?;
    let mut sender = BatchSender::new(store, 1);
    let mut survey = Survey::new(shape);
    let mut content = DeltaSet::default();
    for (nth, window) in (1..=shape.windows()).zip(Feed::new(shape)) {
        survey.add(&window);
        let end = Timestamp::from_ms(window.end_ms);
        add(&mut content, groups, window);
        if nth % flush_windows == 0 || nth == shape.windows() {
            let parts = std::mem::take(&mut content).by_shard(store.shards()).into_iter();
            let batches = parts.map(|(shard, part)| (shard, vec![part.encode()]));
            sender.send(batches.collect(), end).await?;
        }
    }
    let used = Used {
        seconds: began.elapsed().as_secs_f64(),
        store_cpu_seconds: cpu::other_threads_seconds()? - before,
        batches: sender.seqs.iter().map(|seq| seq.0).sum(),
        batch_bytes: sender.bytes,
    };
    Ok((survey.summary(), used))
}

fn add(content: &mut DeltaSet, groups: &Groups, window: Window) {
    let end = WindowEnd(window.end_ms);
    for ((id, group), delta) in groups.all.iter().zip(window.deltas) {
        if delta.count > 0 {
            let layout = content.tenant(&groups.tenant).layout(groups.layout.id(), &groups.layout);
            let group_content = layout.groups.entry(*id).or_insert_with(|| GroupContent {
                group: group.clone(),
                windows: Default::default(),
            });
            group_content.windows.insert(end, weighed(delta));
        }
    }
}
