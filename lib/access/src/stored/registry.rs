//! Maps the tenant registry to the messages of `tenants.proto`.

use tributary_model::{
    AttributeSum, Cutover, Date, HaLabels, MetricNames, ModelPrice, OtlpMetrics, Percentage,
    PriceList, Rename, Replacement, Sampling, SamplingPolicy, SpanFilter, SpanProcessing,
    TailSampling, Tenant,
};
use tributary_span_names::{ServiceTemplates, Template, TemplateChanges, TemplateState};
use tributary_time::Timestamp;

use crate::cardinality::{Restrictions, TemplateMode, TenantTemplates};
use crate::key::{Key, Role, Scope};
use crate::secret::Fingerprint;
use crate::stored::Field;
use crate::tenant::{Limits, MetricRules, Retention, TenantSpec};
use crate::tenant_registry::{RegistryChange, TenantRegistry};
use crate::{stored_enum, stored_field, stored_struct};

stored_struct!(TenantRegistry {
    version,
    tenants,
    keys,
    restrictions,
    templates,
    default_retention,
    edge_scope,
    has_collector_defaults,
    limits_weights
});
stored_struct!(Restrictions { is_full, labels, sampled_services, has_ignored_weights });
stored_struct!(TenantTemplates { by_service });
stored_struct!(ServiceTemplates { by_text });
stored_struct!(Template { state, word_wildcards, added as added_ms });
stored_struct!(TemplateChanges { put, removed, is_by_operator });
stored_struct!(TenantSpec {
    revision,
    retention,
    limits,
    metrics,
    tail_sampling,
    otlp_metrics,
    ha_pairs,
    has_collector_defaults
});
stored_struct!(HaLabels { cluster_label, replica_label });
stored_struct!(OtlpMetrics { promote_resource_attributes, drop_metrics, drop_labels });
stored_struct!(TailSampling { policies, wait, exemplars });
stored_struct!(SamplingPolicy {
    errors,
    slower_than,
    service,
    span_name,
    attributes,
    keep,
    spans_per_second
});
stored_struct!(Retention { raw_ms, minutes_ms, hours_ms, exemplars_ms, samples_ms });
stored_struct!(Limits {
    spans_per_second,
    samples_per_second,
    label_sets,
    concurrent_queries,
    active_series,
    label_values,
    label_name_length,
    label_value_length,
    labels_per_series,
    labels_per_info_series,
    rules,
    rule_bytes,
    rule_memory,
    rule_dependencies,
    alert_bytes,
    recorded_bytes,
    recorded_series
});
stored_struct!(MetricRules {
    dimensions,
    bounds_ns,
    spans,
    templates,
    sampling,
    instances,
    dependencies,
    llm_tokens,
    sums,
    names,
    job,
    cutover,
    prices
});
stored_struct!(ModelPrice { model, from, input, cache_read, cache_write, output });
stored_struct!(MetricNames { namespaces, bare, span_name_label, listed });
stored_struct!(
    SpanProcessing,
    |rules| {
        let filters = rules.drop.iter().map(Field::to_field);
        let (drop_by_kind, drop) =
            filters.partition(|filter: &messages::SpanFilter| filter.span_kind.is_some());
        messages::SpanProcessing {
            name_by_conventions: rules.name_by_conventions,
            rename: rules.rename.to_field(),
            drop,
            drop_by_kind,
            replace: rules.replace.to_field(),
            dimension_globs: rules.dimension_globs.clone(),
            dimension_defaults: rules.dimension_defaults.clone(),
            exclude_dimensions: rules.exclude_dimensions.clone(),
        }
    },
    |rules| Some(SpanProcessing {
        name_by_conventions: rules.name_by_conventions,
        rename: Field::from_field(rules.rename)?,
        drop: Field::from_field([rules.drop, rules.drop_by_kind].concat())?,
        replace: Field::from_field(rules.replace)?,
        dimension_globs: rules.dimension_globs,
        dimension_defaults: rules.dimension_defaults,
        exclude_dimensions: rules.exclude_dimensions,
    })
);
stored_struct!(Replacement { pattern, with });
stored_struct!(Rename { from, to });
stored_struct!(SpanFilter { service, span_name, span_kind, attributes });
stored_struct!(Sampling { attribute, services, min_probability });
stored_struct!(AttributeSum { name, attribute, labels, keep, drop });
stored_struct!(Key { name, role, created as created_ms, expires as expires_ms });
stored_enum!(Role in role {
    Tenants { tenants, scopes },
    Operator { is_read_only },
});
stored_enum!(RegistryChange in registry_change {
    PutTenant { name, spec },
    DeleteTenant { name },
    PutKey { fingerprint, key, replace },
    RevokeKey { fingerprint },
    SetRestrictions { tenant, restrictions },
    ChangeTemplates { tenant, service, changes },
});

stored_field!(Tenant as String, |tenant| tenant.to_string(), |name| Tenant::new(&name).ok());
stored_field!(Fingerprint as String, |hash| hash.to_string(), |digits| digits.try_into().ok());
stored_field!(Scope as String, |scope| scope.word().into(), |word| Scope::named(&word));
stored_field!(Cutover as String, |cutover| cutover.to_string(), |text| text.parse().ok());
stored_field!(Date as i64, |date| date.0.as_ms(), |ms| Some(Date(Timestamp::from_ms(ms))));
stored_field!(
    PriceList as Vec<tributary_proto::metadata::ModelPrice>,
    |list| list.0.iter().map(Field::to_field).collect(),
    |entries| Some(PriceList(Vec::<ModelPrice>::from_field(entries)?.into()))
);
stored_field!(Percentage as u32, |share| share.0, |millionths| Some(Percentage(millionths)));
stored_field!(TemplateState as String, |state| state.name().into(), |name| Self::named(&name));
stored_field!(TemplateMode as u32, |mode| *mode as u32, |at| Self::ALL.get(at as usize).copied());
