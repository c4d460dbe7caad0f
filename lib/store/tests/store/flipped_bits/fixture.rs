//! A shard on a real RocksDB with rows in every column family, and the sum of the batches sent to
//! it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tributary_disk::real::RealDisk;
use tributary_model::{
    Delta, DeltaSet, Exemplar, Exemplars, Group, GroupContent, GroupId, Labels, Layout,
    SampleValue, SeriesId, SpanIds, Tenant, WindowEnd, encode_exemplars,
};
use tributary_proto::{Ack, ProducerMessage, ShardId};
use tributary_store::Options;
use tributary_time::{Millis, Timestamp};

use crate::support::{RunningStore, batch_of, producer};

const SHARD: ShardId = ShardId(0);
pub(crate) const PARTITION: Millis = Millis::from_hours(8);
const PARTITIONS: i64 = 3;
/// The number of commits in each partition. The last one leaves some runs outside the archive.
const COMMITS: i64 = 12;

pub(crate) struct Running {
    pub(crate) handle: RunningStore,
}

impl Running {
    pub(crate) async fn open(folder: &Path) -> Result<Self, String> {
        Self::with_head(folder, 0).await
    }

    /// Opens a store that writes a checkpoint only when its head reaches `head_bytes`.
    pub(crate) async fn with_head(folder: &Path, head_bytes: usize) -> Result<Self, String> {
        let disk = RealDisk::open(folder.to_owned(), Default::default());
        let disk = disk.map_err(|error| error.to_string())?;
        let options = Options { shards: 1, head_bytes, ..Options::default() };
        let handle =
            RunningStore::start(&disk, options).await.map_err(|error| error.to_string())?;
        Ok(Running { handle })
    }

    /// Waits until no more compactions happen.
    pub(crate) async fn rest(&self) {
        let written = || self.handle.metrics().compactions.get();
        let mut before = u64::MAX;
        while before != written() {
            before = written();
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    }

    pub(crate) async fn end(self) {
        self.handle.stop().await;
    }

    /// Proposes a message, and retries until it is acknowledged, as an edge does.
    pub(crate) async fn propose(&self, entry: ProducerMessage) {
        for _ in 0..50 {
            match self.handle.propose(SHARD, entry.clone()).await {
                Ok(Ack::Applied | Ack::Duplicate) => return,
                Ok(answer) => panic!("{entry:?} is answered {answer:?}"),
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
        panic!("{entry:?} stays without an answer");
    }
}

/// The sum of everything that was sent to the shard, from which the expected results follow.
pub(crate) struct SentData {
    pub(crate) groups: u16,
    pub(crate) seq: u64,
    pub(crate) content: DeltaSet,
    pub(crate) exemplars: BTreeMap<GroupId, Exemplars>,
}

impl SentData {
    pub(crate) async fn fill(folder: &Path, groups: u16) -> Self {
        let running = Running::open(folder).await.expect("opens");
        let mut sent =
            SentData { groups, seq: 0, content: DeltaSet::default(), exemplars: BTreeMap::new() };
        for commit in 0..PARTITIONS * COMMITS {
            sent.more(&running, commit / COMMITS, commit % COMMITS).await;
        }
        running.rest().await;
        // The next checkpoint flushes the compacted rows.
        sent.more(&running, PARTITIONS - 1, COMMITS).await;
        running.end().await;
        sent
    }

    pub(crate) async fn more(&mut self, running: &Running, partition: i64, minute: i64) {
        let content = content(self.groups, partition, minute);
        self.seq += 1;
        let start = minute_start(partition, minute);
        let exemplars = exemplars(self.groups, start);
        let by_group = [(Tenant::default(), exemplars.clone())].into();
        let payload = encode_exemplars(&by_group).into();
        running.propose(ProducerMessage::Exemplars { producer: producer(1), payload }).await;
        running.propose(batch_of(SHARD, self.seq, start, &content)).await;
        self.content.merge(content);
        for (id, group_exemplars) in exemplars {
            self.exemplars.entry(id).or_default().merge(&group_exemplars);
        }
    }

    pub(crate) fn ids(&self) -> Vec<GroupId> {
        (0..self.groups).map(|number| group(number).id(&Tenant::default())).collect()
    }

    pub(crate) fn series(&self) -> Vec<SeriesId> {
        (0..self.groups).map(|n| SeriesId::from_labels(&Tenant::default(), &series(n))).collect()
    }
}

fn group(number: u16) -> Group {
    Group {
        service: format!("service-{number}"),
        span_name: format!("GET /{number}"),
        ..Group::default()
    }
}

fn series(number: u16) -> Labels {
    Labels::from_pairs([("__name__", "up".to_owned()), ("instance", format!("i{number}"))])
}

fn minute_start(partition: i64, minute: i64) -> Timestamp {
    Timestamp::EPOCH + partition * PARTITION + Millis::from_mins(minute)
}

fn content(groups: u16, partition: i64, minute: i64) -> DeltaSet {
    let tenant = Tenant::default();
    let layout = Layout::default();
    let mut content = DeltaSet::default();
    let tenant_content = content.tenant(&tenant);
    for number in 0..groups {
        let group = group(number);
        let mut windows = BTreeMap::new();
        for window in 0..6 {
            let mut delta = Delta::default();
            for span in 0..(window + i64::from(number)) % 5 + 1 {
                delta.observe(&layout, (span as u64 * 7919 + u64::from(number) * 104_729) << 8);
            }
            let end = minute_start(partition, minute) + (window + 1) * Millis::from_secs(10);
            windows.insert(WindowEnd::at(end), delta);
        }
        let id = group.id(&tenant);
        let layout_content = tenant_content.layout(layout.id(), &layout);
        layout_content.groups.insert(id, GroupContent { group, windows });
        let time = minute_start(partition, minute) + Millis::ONE;
        tenant_content.sample(&tenant, series(number), time, f64::from(number) + minute as f64);
    }
    content
}

fn exemplars(groups: u16, end: Timestamp) -> BTreeMap<GroupId, Exemplars> {
    let group_exemplars = |number: u16| {
        let ids = SpanIds { trace: [number as u8 + 1; 16], span: end.as_ms().to_be_bytes() };
        let mut exemplars = Exemplars::default();
        exemplars.add(Exemplar { duration_ns: u64::from(number) + 1, end, ids });
        (group(number).id(&Tenant::default()), exemplars)
    };
    (0..groups).map(group_exemplars).collect()
}

/// A group's count and sum up to some time, and its windows after that time.
pub(crate) type GroupResult = ((u128, u128), Vec<(WindowEnd, Delta)>);

impl SentData {
    pub(crate) fn expected(&self, from: Timestamp) -> Vec<GroupResult> {
        let layout_content =
            &self.content.tenants[&Tenant::default()].layouts[&Layout::default().id()];
        let mut results = Vec::new();
        for id in self.ids() {
            let mut opening = (0u128, 0u128);
            let mut windows = Vec::new();
            for (end, delta) in &layout_content.groups[&id].windows {
                if end.timestamp() <= from {
                    opening.0 += u128::from(delta.count);
                    opening.1 += delta.sum;
                } else {
                    windows.push((*end, delta.clone()));
                }
            }
            results.push((opening, windows));
        }
        results
    }

    pub(crate) fn expected_points(&self, from: Timestamp) -> Vec<BTreeMap<Timestamp, SampleValue>> {
        let samples = &self.content.tenants[&Tenant::default()].samples;
        self.series()
            .into_iter()
            .map(|id| samples[&id].points.clone().split_off(&(from + Millis::ONE)))
            .collect()
    }
}

/// Lists the SST files, each with the column family that its properties name.
pub(crate) fn tables(folder: &Path) -> Vec<(String, PathBuf)> {
    let files = fs::read_dir(folder.join("shards/00000")).expect("a shard");
    let paths = files.map(|file| file.expect("a file").path());
    let is_table = |path: &PathBuf| path.extension().is_some_and(|ending| ending == "sst");
    let mut tables: Vec<_> =
        paths.filter(is_table).map(|path| (table_family(&path).to_owned(), path)).collect();
    tables.sort();
    tables
}

fn table_family(path: &Path) -> &'static str {
    const NAMES: [&str; 3] = ["commit", "recent", "archive"];
    let bytes = fs::read(path).expect("reads");
    let is_named = |name: &&str| {
        // The property `rocksdb.column.family.name`, whose value follows it.
        let property = format!("name{name}");
        bytes.windows(property.len()).any(|part| part == property.as_bytes())
    };
    NAMES.into_iter().find(is_named).expect("a table has a family")
}
