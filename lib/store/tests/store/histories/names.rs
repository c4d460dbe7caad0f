//! The tenants, layouts, groups and series that histories refer to by index.

use tributary_model::{Family, Group, GroupId, Labels, Layout, LayoutId, Limit, SeriesId, Tenant};
use tributary_proto::{BootId, EdgeId, ProducerId};
use tributary_time::Millis;

pub(crate) const SHARDS: usize = 2;
/// The tenants. One name is a prefix of another, and the last tenant never gets data.
pub(crate) const TENANTS: [&str; 4] = ["shop", "shop-b", "a", "silent"];
/// The numbers of groups and series of a tenant in a shard. The last of each never gets data.
const GROUPS: usize = 5;
const SERIES: usize = 3;
/// The bounds with which histories are read.
pub(crate) const BOUNDS_NS: [u64; 4] = [1_000, 1_000_000, 10_000_000, 3_000_000_000];

pub(crate) struct Names {
    pub(crate) tenants: Vec<Tenant>,
    pub(crate) layouts: Vec<Layout>,
    /// For each layout, the bucket of [`BOUNDS_NS`] to which each of its fine ones belongs.
    pub(crate) classic_buckets: Vec<Vec<u16>>,
    shards: Vec<Vec<Residents>>,
}

/// The groups and series of one tenant in one shard.
struct Residents {
    groups: Vec<(GroupId, Group)>,
    series: Vec<(SeriesId, Labels)>,
}

impl Names {
    pub(crate) fn new() -> Self {
        Names::with(&[])
    }

    /// All groups and series have the longest labels that the limits allow.
    pub(crate) fn longest() -> Self {
        let text = |label, limit: Limit| format!("{label:x>width$}", width = limit.allowed);
        let label =
            |label| (text(label, Limit::LABEL_NAME_LENGTH), text(label, Limit::LABEL_VALUE_LENGTH));
        Names::with(&(2..Limit::LABELS_PER_SERIES.allowed).map(label).collect::<Vec<_>>())
    }

    fn with(more_labels: &[(String, String)]) -> Self {
        let tenants: Vec<_> =
            TENANTS.into_iter().map(|name| Tenant::new(name).expect("valid")).collect();
        let explicit = |width, bounds| Layout::new(width, bounds).expect("ascends");
        let layouts = vec![
            Layout::default(),
            explicit(Millis::MINUTE, vec![1_000, 1_000_000]),
            explicit(Millis::from_secs(30), vec![]),
        ];
        let shards = (0..SHARDS)
            .map(|shard| {
                tenants.iter().map(|tenant| Residents::new(tenant, shard, more_labels)).collect()
            })
            .collect();
        let classic_buckets =
            layouts.iter().map(|layout| layout.classic_buckets(&BOUNDS_NS)).collect();
        Names { tenants, layouts, classic_buckets, shards }
    }

    /// The numbers of tenants, groups per tenant and series per tenant that get data.
    pub(crate) const SPOKEN: (usize, usize, usize) = (TENANTS.len() - 1, GROUPS - 1, SERIES - 1);

    pub(crate) fn groups(&self, shard: usize, tenant: usize) -> &[(GroupId, Group)] {
        &self.shards[shard][tenant].groups
    }

    pub(crate) fn series(&self, shard: usize, tenant: usize) -> &[(SeriesId, Labels)] {
        &self.shards[shard][tenant].series
    }

    pub(crate) fn tenant_number(&self, tenant: &Tenant) -> Option<usize> {
        self.tenants.iter().position(|known| known == tenant)
    }

    pub(crate) fn layout_number(&self, id: LayoutId, layout: &Layout) -> Option<usize> {
        self.layouts.iter().position(|known| known == layout && known.id() == id)
    }
}

impl Residents {
    fn new(tenant: &Tenant, shard: usize, more_labels: &[(String, String)]) -> Self {
        let lives_here = |home: u16| usize::from(home) == shard;
        let groups = (0..).map(|n| group(tenant, n, more_labels));
        let series = (0..).map(|n| {
            let own = [("__name__".into(), "m".into()), ("n".into(), n.to_string())];
            let labels = Labels::from_pairs(own.into_iter().chain(more_labels.to_vec()));
            (SeriesId::from_labels(tenant, &labels), labels)
        });
        Residents {
            groups: groups
                .filter(|(id, _)| lives_here(id.shard(SHARDS as u16)))
                .take(GROUPS)
                .collect(),
            series: series
                .filter(|(id, _)| lives_here(id.shard(SHARDS as u16)))
                .take(SERIES)
                .collect(),
        }
    }
}

fn group(tenant: &Tenant, number: u32, more_labels: &[(String, String)]) -> (GroupId, Group) {
    let family = match number % 5 {
        2 => Family::Services,
        3 => Family::Instances,
        4 => Family::Sum("tokens".into()),
        _ => Family::Spans,
    };
    let group = Group {
        span_name: if family == Family::Spans { "GET /" } else { "" }.into(),
        family,
        service: format!("s{number}"),
        dimensions: Labels::from_pairs(
            more_labels.iter().cloned().chain([("route".into(), format!("/{number}"))]),
        ),
        ..Group::default()
    };
    (group.id(tenant), group)
}

/// Returns the producer id of an edge's `boot`-th start.
pub(crate) fn producer(edge: usize, boot: u64) -> ProducerId {
    ProducerId { edge: EdgeId([edge as u8; 16]), boot: BootId(boot.to_be_bytes()) }
}
