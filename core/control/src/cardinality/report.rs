//! The report about a tenant's cardinality and its cost, for the web UI and `ctl`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tributary_access::{TemplateMode, TenantRegistry};
use tributary_admin_proto::{CardinalityReport, CardinalityRow, LimitUse};
use tributary_model::{Family, INSTANCE, Limit, LimitedLabel, Naming, PEER, Tenant};
use tributary_proto::link::{LabelCount, LabelSetCount, TenantCounts};

const FOR_SAMPLES: &str = "otlp_metrics.drop_labels, or the sender's write_relabel_configs";

pub(super) struct Reporter<'a> {
    pub(super) tenant: &'a Tenant,
    pub(super) registry: &'a TenantRegistry,
    pub(super) naming: &'a Naming,
    pub(super) max_rows: usize,
}

type Rows = BTreeMap<String, LabelSetCount>;

impl Reporter<'_> {
    pub(super) fn report(&self, today: TenantCounts, yesterday: TenantCounts) -> CardinalityReport {
        let total = today.total.unwrap_or_default();
        let total_before = yesterday.total.unwrap_or_default();
        CardinalityReport {
            total: Some(self.row(self.tenant.as_str(), &total, Some(&total_before))),
            services: self.rows(&today.by_service, &yesterday.by_service, Self::describe_service),
            metrics: self.rows(&today.by_metric, &yesterday.by_metric, Self::describe_metric),
            labels: self.labels(&total, &total_before, &today.by_service),
            is_exact: true,
        }
    }

    fn rows(
        &self,
        today: &Rows,
        yesterday: &Rows,
        describe: fn(&Self, &mut CardinalityRow, &LabelSetCount),
    ) -> Vec<CardinalityRow> {
        let mut largest: Vec<_> = today.iter().collect();
        largest.sort_by_key(|(_, count)| Reverse(count.label_sets));
        let row = |(name, count): (&String, _)| {
            let mut row = self.row(name, count, yesterday.get(name));
            describe(self, &mut row, count);
            row
        };
        largest.into_iter().take(self.max_rows).map(row).collect()
    }

    fn row(
        &self,
        name: &str,
        count: &LabelSetCount,
        before: Option<&LabelSetCount>,
    ) -> CardinalityRow {
        let limits = self.registry.limits(self.tenant);
        let active_series = limits.series_limits(self.tenant).active_series;
        let limits = [
            limits.label_sets.map(|limit| limit_use("label_sets", count.limited, limit)),
            active_series
                .map(|limit| limit_use(limit.name, count.stored_series, limit.allowed as u64)),
        ];
        let label = largest_label(count);
        let values = |count: &LabelSetCount| label.map_or(0, |label| count.values(label.0) as u64);
        CardinalityRow {
            name: name.into(),
            label_sets: count.label_sets,
            label_sets_yesterday: before.map_or(0, |before| before.label_sets),
            series: count.series,
            bytes: count.bytes as u64,
            label: label.map(|label| self.label_name(label)).unwrap_or_default(),
            values: values(count),
            values_yesterday: before.map_or(0, values),
            limits: limits.into_iter().flatten().filter(|limit| limit.used > 0).collect(),
            has_overflow: count.overflowed > 0,
            setting: String::new(),
        }
    }

    fn describe_service(&self, row: &mut CardinalityRow, count: &LabelSetCount) {
        let label = largest_label(count);
        if label.is_some_and(LimitedLabel::has_value_limit) {
            row.limits.push(self.use_of_values(row.values));
        }
        let has_proposals = self.registry.template_mode(self.tenant) != TemplateMode::Apply
            && self.registry.templates_of(self.tenant, &row.name).has_learned();
        row.setting = match label {
            _ if 2 * count.stored_series >= count.series => FOR_SAMPLES.into(),
            Some(LimitedLabel::SPAN_NAME) if has_proposals => "metrics.templates: apply".into(),
            Some(label) => setting_for(label),
            None => FOR_SAMPLES.into(),
        };
    }

    fn describe_metric(&self, row: &mut CardinalityRow, count: &LabelSetCount) {
        let family = if count.stored_series == 0 { self.naming.parse(&row.name) } else { None };
        row.setting = match family.map(|(family, _)| family) {
            Some(Family::Spans) => largest_label(count).map(setting_for).unwrap_or_default(),
            Some(Family::Instances) => setting_for(LimitedLabel(INSTANCE)),
            Some(Family::Dependencies | Family::Inbound) => setting_for(LimitedLabel(PEER)),
            Some(Family::Model(_)) => "metrics.dimensions, or metrics.llm_tokens: false".into(),
            Some(Family::Sum(_)) => "metrics.sums, or metrics.llm_tokens: false".into(),
            _ if row.name.contains(':') => "the recording rule or the SLOs that write it".into(),
            _ => FOR_SAMPLES.into(),
        };
    }

    fn labels(
        &self,
        today: &LabelSetCount,
        yesterday: &LabelSetCount,
        services: &Rows,
    ) -> Vec<CardinalityRow> {
        // For each label of span metrics, the most values that one service has.
        let mut span_labels = BTreeMap::new();
        for (name, count) in services.values().flat_map(|service| &service.labels) {
            let label = LimitedLabel(name);
            let (_, most) = span_labels.entry(self.label_name(label)).or_insert((label, 0));
            *most = count.values().max(*most);
        }
        let mut before = self.by_label_name(yesterday);
        let row = |(name, count): (String, LabelCount)| {
            let before = before.remove(&name).unwrap_or_default();
            let span_label = span_labels.get(&name);
            let limited = span_label.filter(|(label, _)| label.has_value_limit());
            CardinalityRow {
                label_sets: count.label_sets,
                label_sets_yesterday: before.label_sets,
                series: count.series,
                bytes: count.bytes as u64,
                label: name.clone(),
                values: count.values() as u64,
                values_yesterday: before.values() as u64,
                limits: limited.iter().map(|(_, most)| self.use_of_values(*most as u64)).collect(),
                has_overflow: false,
                setting: span_label.map_or(FOR_SAMPLES.into(), |(label, _)| setting_for(*label)),
                name,
            }
        };
        let mut rows: Vec<_> = self.by_label_name(today).into_iter().map(row).collect();
        rows.sort_by_key(|row| Reverse(row.values));
        rows.truncate(self.max_rows);
        rows
    }

    /// Adds up the counts by the name that each label has in queries. This joins the attribute
    /// `service.version` of spans with the label `service_version` of samples.
    fn by_label_name(&self, count: &LabelSetCount) -> BTreeMap<String, LabelCount> {
        let mut by_name = BTreeMap::<String, LabelCount>::new();
        for (name, label) in &count.labels {
            by_name.entry(self.label_name(LimitedLabel(name))).or_default().add(label, 1.0);
        }
        by_name
    }

    fn label_name(&self, label: LimitedLabel<'_>) -> String {
        let is_label = label.0.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if is_label { label.0.into() } else { self.naming.label(label.field()) }
    }

    fn use_of_values(&self, values: u64) -> LimitUse {
        let limit = self.registry.limits(self.tenant).max_label_values();
        limit_use(Limit::LABEL_VALUES.name, values, limit as u64)
    }
}

fn limit_use(name: &str, used: u64, limit: u64) -> LimitUse {
    LimitUse { name: name.into(), used, limit }
}

fn largest_label(count: &LabelSetCount) -> Option<LimitedLabel<'_>> {
    count.labels.iter().max_by_key(|(_, label)| label.values()).map(|(name, _)| LimitedLabel(name))
}

/// The field of a tenant's file that reduces the values of a label of span metrics.
fn setting_for(label: LimitedLabel<'_>) -> String {
    match label {
        LimitedLabel::SPAN_NAME => "metrics.rename, or a pinned template".into(),
        LimitedLabel(PEER) => "metrics.dependencies: false".into(),
        _ if !label.has_value_limit() => "metrics.instances: false".into(),
        LimitedLabel(attribute) => format!("metrics.dimensions without {attribute}"),
    }
}
