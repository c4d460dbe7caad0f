//! Everything that a shard holds, in canonical form, for tests. Two shards that received the same
//! data have the same content, however it was divided into batches and checkpoints, and however far
//! it has been compacted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_model::codec::Writer;
use tributary_model::{
    Delta, DeltaSet, Group, GroupContent, GroupId, Labels, Layout, SeriesContent, SeriesId, Tenant,
    WindowEnd,
};
use tributary_model::{Family, Naming};
use tributary_proto::Digest;
use tributary_time::Timestamp;
use xxhash_rust::xxh3::xxh3_128;

use super::find::Wanted;
use super::windows::{WindowRequest, WindowVisitor};
use crate::delete::TimeRange;
use crate::run::SeriesKind;
use crate::shard::model::view::View;

impl View {
    /// Returns all deltas and samples at the resolution in which they are retained, without the
    /// state of producers. The whole result is held in memory.
    pub async fn content(&self) -> tributary_disk::Result<DeltaSet> {
        let mut content = DeltaSet::default();
        for tenant in self.tenants() {
            self.dump_groups(&tenant, &mut content).await?;
            self.dump_samples(&tenant, &mut content).await?;
        }
        Ok(content)
    }

    /// Returns all groups of a tenant that have data on a retained day.
    pub async fn groups(
        &self,
        tenant: &Tenant,
    ) -> tributary_disk::Result<BTreeMap<GroupId, Group>> {
        let mut families = Vec::from(Family::BUILT_IN);
        families.extend([Family::Sum(String::new()), Family::Otlp]);
        let aggregates: Vec<_> = families.iter().filter_map(Family::aggregate).collect();
        let naming = Naming::default();
        let mut found = BTreeMap::new();
        for (kind, families) in
            [(SeriesKind::Groups, families), (SeriesKind::Aggregates, aggregates)]
        {
            let wanted = Wanted { kind, families: &families, service: None };
            let groups =
                self.find_by_fields(tenant, wanted, |_| true, &[], &naming, TimeRange::ALL);
            found.append(&mut self.decode(&groups.await?)?);
        }
        let groups = found.into_iter();
        Ok(groups.map(|(id, group)| (id, Arc::unwrap_or_clone(group))).collect())
    }

    /// Returns all stored series of a tenant that have samples on a retained day.
    pub async fn series(
        &self,
        tenant: &Tenant,
    ) -> tributary_disk::Result<BTreeMap<SeriesId, Labels>> {
        self.find_series(tenant, &[], Timestamp::MIN, Timestamp::MAX).await
    }

    async fn dump_groups(
        &self,
        tenant: &Tenant,
        content: &mut DeltaSet,
    ) -> tributary_disk::Result<()> {
        let (ids, groups): (Vec<_>, Vec<_>) = self.groups(tenant).await?.into_iter().unzip();
        let request = WindowRequest {
            range: TimeRange::ALL,
            sums: true,
            buckets: true,
            values_after: Timestamp::MIN,
            counters: false,
            cuts: None,
        };
        let mut dump = Dump { tenant, ids: &ids, groups, group: 0, content };
        self.read_windows(tenant, &ids, &request, &mut dump).await
    }

    /// A digest of the deltas and samples alone: equal for all shards that received the same data.
    pub async fn content_digest(&self) -> tributary_disk::Result<Digest> {
        Ok(Digest(self.content().await?.digest()))
    }

    /// A digest of the content and of the replicated state, such as producers, retention cutoffs
    /// and deletes: equal for replicas that applied the same entries.
    pub async fn replica_digest(&self) -> tributary_disk::Result<Digest> {
        let content = self.content().await?;
        let mut bytes = content.encode();
        for (tenant, tenant_content) in &content.tenants {
            // Groups without content are left out, since a replica may have removed them already.
            let groups =
                tenant_content.layouts.values().flat_map(|layout| layout.groups.keys().copied());
            let groups: Vec<_> = groups.collect::<BTreeSet<_>>().into_iter().collect();
            for (id, history) in groups
                .iter()
                .zip(self.exemplars(tenant, &groups, Timestamp::MIN, Timestamp::MAX).await?)
            {
                let mut w = Writer::new();
                w.fixed(id.0.to_le_bytes());
                history.encode(&mut w);
                bytes.extend_from_slice(&w.into_bytes());
            }
        }
        for (producer, state) in self.producers.iter() {
            bytes.extend_from_slice(&producer.to_bytes());
            bytes.extend_from_slice(&state.value());
        }
        for (tenant, cutoffs) in &*self.cutoffs {
            bytes.extend_from_slice(tenant.as_str().as_bytes());
            bytes.extend_from_slice(&cutoffs.value());
        }
        bytes.extend(self.producers.evaluator_epoch.into_iter().flat_map(u64::to_be_bytes));
        bytes.extend_from_slice(&self.producers.expired.until.as_ms().to_be_bytes());
        for tombstone in self.deletes.iter().filter(|tombstone| !tombstone.is_expired_series) {
            let mut w = Writer::new();
            tombstone.delete.encode(&mut w);
            bytes.extend_from_slice(&w.into_bytes());
        }
        Ok(Digest(xxh3_128(&bytes)))
    }

    async fn dump_samples(
        &self,
        tenant: &Tenant,
        content: &mut DeltaSet,
    ) -> tributary_disk::Result<()> {
        let series = self.series(tenant).await?;
        let ids: Vec<_> = series.keys().copied().collect();
        let histories = self.samples(tenant, &ids, Timestamp::MIN, Timestamp::MAX).await?;
        for ((id, labels), points) in series.into_iter().zip(histories) {
            if !points.is_empty() {
                let series_content = SeriesContent { labels, points: points.into_iter().collect() };
                content.tenant(tenant).samples.insert(id, series_content);
            }
        }
        Ok(())
    }
}

struct Dump<'a> {
    tenant: &'a Tenant,
    ids: &'a [GroupId],
    groups: Vec<Group>,
    /// The index of the group that is being read.
    group: usize,
    content: &'a mut DeltaSet,
}

impl WindowVisitor for Dump<'_> {
    fn begin(&mut self, group: usize, _: &[TimeRange]) {
        self.group = group;
    }

    fn window(&mut self, layout: &Arc<Layout>, _: WindowEnd, end: WindowEnd, delta: &Delta) {
        let group = self.group;
        let layout_content = self.content.tenant(self.tenant).layout(layout.id(), layout);
        layout_content
            .groups
            .entry(self.ids[group])
            .or_insert_with(|| GroupContent {
                group: self.groups[group].clone(),
                windows: BTreeMap::new(),
            })
            .windows
            .entry(end)
            .or_default()
            .merge(delta);
    }

    fn end(&mut self) {}
}
