//! Pins the bytes of the cluster metadata. Data folders and other releases depend on them: only add
//! lines to `encoding.txt`.

use std::fmt::Debug;

use expect_test::expect_file;
use tributary_access::stored::Stored;
use tributary_access::{
    Fingerprint, Key, Limits, MetricRules, RegistryChange, Restrictions, Retention, Role, Scope,
    TemplateMode, TenantSpec,
};
use tributary_model::{
    AttributeSum, Cutover, Date, Duration, Feed, FeedKind, MetricNames, ModelPrice, PriceList,
    Rename, Replacement, Sampling, SpanFilter, SpanProcessing, Tenant,
};
use tributary_proto::Timeline;
use tributary_proto::link::{CoreMember, Levels};
use tributary_span_names::{Template, TemplateChanges, TemplateState};
use tributary_time::{Millis, Timestamp};
use tributary_tls::pki::{PeerName, TrustedCas};

use super::audit::{Actor, AuditEvent, AuditOwner, AuditRecord};
use super::backup::{BackupChange, ShardBackup, UploadedEntries, Verification};
use super::ca_rotation::CaChange;
use super::checkpoint::{Checkpoint, Content};
use super::cluster_metadata::{ClusterMetadata, EdgeMember, Placement};
use super::losses::{DataLoss, LossCause};
use super::membership::{Membership, SkippedEntry};
use super::metadata_command::MetadataCommand::{self, *};
use super::raft_group_id::RaftGroupId;
use super::registrations::{Applicant, Token};
use super::rollout::RolloutChange;
use super::rule_states::{Evaluator, RuleChange, RuleStates};
use super::settings::{RetentionPolicy, Settings};

const LEVELS: Levels = Levels { oldest: 1, newest: 2 };

fn at(ms: i64) -> Timestamp {
    Timestamp::from_ms(ms)
}

#[test]
fn commands_and_checkpoints_keep_their_bytes() {
    let mut metadata = ClusterMetadata::first(Membership::first(1, core(1), 1, settings(1)));
    // The line of the checkpoint is older than these fields.
    let registry = std::sync::Arc::make_mut(&mut metadata.tenant_registry);
    registry.has_collector_defaults = false;
    registry.limits_weights = false;
    let mut lines = String::new();
    for command in additions().into_iter().chain(access_additions()) {
        lines += &line(&command);
        metadata.apply(command).unwrap();
    }
    lines.extend(removals().iter().map(line));
    let mut rules = RuleStates::default();
    let evaluator = Evaluator { core: 1, epoch: 2 };
    let states = [("kept".into(), Some("state".into())), ("gone".into(), None)].into();
    for change in
        [RuleChange::Claim(evaluator), RuleChange::PutStates { evaluator: Some(evaluator), states }]
    {
        lines += &line(&change);
        rules.apply(change).unwrap();
    }
    for content in [Content::Metadata(Box::new(metadata)), Content::RuleStates(rules)] {
        lines += &line(&Checkpoint { entries: 3, term: 2, node: 1, content });
    }
    lines.extend(migration_commands().iter().map(line));
    expect_file!["encoding.txt"].assert_eq(&lines);
}

#[test]
fn every_flipped_bit_is_noticed() {
    let encoded = DrainCore { id: 366, force: true }.encode();
    for bit in 0..8 * encoded.len() {
        let mut damaged = encoded.to_vec();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(MetadataCommand::decode(&damaged), None, "bit {bit}");
    }
}

/// The kind of a value, and its encoding in hexadecimal digits.
fn line<T: Stored + Debug + PartialEq>(value: &T) -> String {
    assert_eq!(T::decode(&value.encode()).as_ref(), Some(value));
    let kind: String = format!("{value:?}").chars().take_while(char::is_ascii_alphabetic).collect();
    format!("{kind} {:x}\n", value.encode())
}

/// Commands after which every field of the cluster metadata has a value.
fn additions() -> Vec<MetadataCommand> {
    let shop = Tenant::new("shop").unwrap();
    let fingerprint = Fingerprint([7; 32]);
    let node = || PeerName::Core("1".into());
    let put_key = |name: &str, role| {
        let key = Key { name: name.into(), role, created: at(1), expires: Some(at(2)) };
        ChangeRegistry(RegistryChange::PutKey {
            fingerprint: Fingerprint::digest(name),
            key,
            replace: true,
        })
    };
    let token = |is_for_cores| Token {
        is_for_cores,
        name: Some("eu".into()),
        location: "west".into(),
        hosts: vec!["host".into()],
        uses_left: 3,
        expires: at(9),
        scope: None,
    };
    let join = |token, key: &str, is_core| {
        Join(Applicant {
            token,
            key: key.into(),
            is_core,
            wanted_name: "wish".into(),
            now: at(4),
            region: "eu".into(),
            hosts: vec!["otlp".into()],
        })
    };
    let placement = Placement {
        timeline: Timeline(1),
        entries: 5,
        voters: [1, 2].into(),
        learners: [3].into(),
    };
    let timeline = Timeline(1);
    let backup = |change| ChangeBackup { id: 7, change };
    let tables = |entries| ShardBackup {
        timeline,
        entries,
        complete_until: at(5),
        tables_exported: at(6),
        tables_core: 1,
        tables_round: 1,
    };
    vec![
        PutCore { id: 2, member: core(2) },
        PutCore { id: 3, member: core(3) },
        PutCore { id: 4, member: core(4) },
        Placed { placements: [(RaftGroupId(0), placement)].into() },
        DrainCore { id: 2, force: true },
        DrainCore { id: 3, force: true },
        JournalSent { id: 3 },
        RemoveCore { id: 4 },
        JoinEdge {
            id: "0a".into(),
            member: EdgeMember {
                name: node(),
                region: "eu".into(),
                levels: LEVELS,
                signed_off: Some(at(9)),
            },
        },
        ChangeSettings { from: settings(1), to: settings(2) },
        ChangeRegistry(RegistryChange::PutTenant { name: shop.clone(), spec: Box::new(tenant()) }),
        ChangeRegistry(restrictions(shop.clone())),
        ChangeRegistry(templates(shop.clone())),
        put_key(
            "app",
            Role::Tenants {
                tenants: [shop].into(),
                scopes: [Scope::Write, Scope::Read, Scope::Delete].into(),
            },
        ),
        put_key("viewer", Role::Operator { is_read_only: true }),
        CreateToken { fingerprint, token: token(false), now: at(1) },
        CreateToken { fingerprint: Fingerprint([8; 32]), token: token(true), now: at(1) },
        join(fingerprint, "e", false),
        join(Fingerprint([8; 32]), "c", true),
        EndRegistration { key: "e".into(), now: at(5) },
        ChangeRollout(RolloutChange::Installed {
            node: node(),
            release: "a".into(),
            is_automatic: true,
        }),
        ChangeRollout(RolloutChange::Failed {
            node: node(),
            release: "b".into(),
            reason: "it ends".into(),
        }),
        ChangeRollout(RolloutChange::AcquireLock { node: node(), release: "c".into(), now: at(6) }),
        PutRuleFiles { files: [("file".into(), Some("text".into()))].into(), expected: [].into() },
        SkipEntry(SkippedEntry { shard: 1, index: 2, hash: 3 }),
        BeginRebuild { shard: 1, timeline, core: 1, accepts_loss: true },
        backup(BackupChange::BeginBackup { now: at(1) }),
        backup(BackupChange::MetadataUploaded {
            ca: Some(fingerprint),
            key: "k".into(),
            now: at(2),
        }),
        backup(BackupChange::TablesUploaded { shard: 1, tables: tables(3), skips_log: false }),
        backup(BackupChange::LogUploaded {
            shards: [(
                1,
                UploadedEntries { timeline, first: 3, end: 4, complete_until: Some(at(4)) },
            )]
            .into(),
        }),
        backup(BackupChange::TablesUploaded { shard: 1, tables: tables(9), skips_log: true }),
        backup(BackupChange::RequestTables { round: 2 }),
        backup(BackupChange::RequestVerification { round: 3 }),
        backup(BackupChange::Verified(Verification {
            round: 3,
            ended: at(4),
            read_bytes: 5,
            total_bytes: 6,
            problems: vec!["lost".into()],
        })),
        RecordLoss(DataLoss {
            edges: ["edge/eu".into()].into(),
            ..DataLoss::new(LossCause::MissingBatches, at(60_000), at(70_000), [1])
        }),
        AcknowledgeLoss { id: 1 },
    ]
}

/// Commands with the fields about who has access, and what they have done.
fn access_additions() -> Vec<MetadataCommand> {
    let actor = Actor {
        name: "key:app".into(),
        address: "::1".into(),
        section: AuditOwner::from_name("shop").unwrap(),
    };
    let event = AuditEvent::new("series.delete", "up").with_tenant("shop");
    let record = AuditRecord { id: 1, time: at(2), actor, event, error: None };
    let [current, previous] = ["new", "old"].map(Fingerprint::digest);
    let to = TrustedCas { current, previous: Some(previous) };
    vec![
        ChangeCa(CaChange::RotateCa { from: None, to }),
        ChangeCa(CaChange::ConfirmCa { key: "c".into(), ca: current }),
        SignOut { user: Fingerprint::digest("1"), now: at(3) },
        RecordAudit(record.clone()),
        Audited { record: Box::new(record), command: Box::new(Barrier) },
    ]
}

/// The remaining kinds of commands.
fn removals() -> Vec<MetadataCommand> {
    let fingerprint = Fingerprint([7; 32]);
    vec![
        Barrier,
        FinishUpgrade,
        ChangeCa(CaChange::WithdrawCa { previous: fingerprint, force: true }),
        RemoveEdges { ids: vec!["0a".into()] },
        ExpireEdges { now: at(9) },
        ReplaceCore { id: 2 },
        RevokeToken { fingerprint },
        ChangeRegistry(RegistryChange::RevokeKey { fingerprint }),
        ChangeRegistry(RegistryChange::DeleteTenant { name: Tenant::default() }),
        ChangeRollout(RolloutChange::ForgetFailures),
        FinishRebuilds { timelines: [(1, Timeline(1))].into() },
        PutFeed { id: "0a".into(), feed: feed().into() },
        LogDelete { request: "request".into() },
        SetScope { edge: PeerName::Edge("eu".into()), scope: scope() },
        CreateToken {
            fingerprint,
            token: Token { scope: Some(scope()), ..Token::default() },
            now: at(1),
        },
        RecordLoss(DataLoss {
            tenants: scope().tenants,
            ..DataLoss::new(LossCause::OutsideScope, at(60_000), at(70_000), [1])
        }),
    ]
}

fn scope() -> tributary_model::EdgeScope {
    let labels = [("region".into(), "eu".into())].into();
    tributary_model::EdgeScope { tenants: Some([Tenant::default()].into()), labels, max_rate: 9 }
}

fn feed() -> Feed {
    let mut feed = Feed::default();
    feed.max_lag = Some(Millis::from_secs(12));
    feed.add(&Tenant::default(), FeedKind::Spans, &[(Feed::SERVICE, "pay")]);
    feed.add(&Tenant::default(), FeedKind::Samples, &[("job", "node")]);
    feed
}

fn core(id: u64) -> CoreMember {
    let [address, admin_address, key, name, zone, release, backup_url] =
        ["a", "b", "k", "", "z", "r", "u"].map(|prefix| format!("{prefix}{id}"));
    CoreMember {
        address,
        admin_address,
        key,
        name,
        zone,
        release,
        backup_url,
        levels: Some(LEVELS),
    }
}

fn settings(factor: u64) -> Settings {
    let ms = |value| Duration::ms(factor * value);
    let retention = RetentionPolicy {
        raw: ms(4),
        minutes: ms(5),
        hours: ms(6),
        exemplars: ms(7),
        samples: ms(8),
    };
    Settings { max_round_trip: ms(1), replace_after: ms(2), certificate_lifetime: ms(3), retention }
}

fn restrictions(tenant: Tenant) -> RegistryChange {
    let labels = [("cart".into(), vec!["version".into()])].into();
    let restrictions = Restrictions {
        is_full: true,
        labels,
        sampled_services: ["pay".into()].into(),
        has_ignored_weights: false,
    };
    RegistryChange::SetRestrictions { tenant, restrictions }
}

fn templates(tenant: Tenant) -> RegistryChange {
    let template = Template { state: TemplateState::Pinned, word_wildcards: 1, added: at(2) };
    let put = [("GET /*".into(), template)].into();
    let changes = TemplateChanges { put, removed: ["old".into()].into(), is_by_operator: true };
    RegistryChange::ChangeTemplates { tenant, service: "pay".into(), changes }
}

fn tenant() -> TenantSpec {
    let filter = || SpanFilter {
        service: Some("cart".into()),
        span_name: Some("GET".into()),
        span_kind: None,
        attributes: [("k".into(), "v".into())].into(),
    };
    let metrics = MetricRules {
        dimensions: Some(vec!["version".into()]),
        bounds_ns: Some(vec![1, 2]),
        spans: SpanProcessing {
            name_by_conventions: true,
            rename: vec![Rename { from: "a".into(), to: "b".into() }],
            drop: vec![filter()],
            ..SpanProcessing::default()
        },
        sampling: Sampling {
            attribute: Some("rate".into()),
            services: [("cart".into(), 0.5)].into(),
            min_probability: Some(0.25),
        },
        templates: TemplateMode::Propose,
        instances: Some(true),
        dependencies: Some(false),
        llm_tokens: Some(true),
        sums: vec![AttributeSum {
            name: "bytes".into(),
            attribute: "size".into(),
            labels: vec!["l".into()],
            keep: Some(filter()),
            drop: vec![filter()],
        }],
        ..MetricRules::default()
    };
    let limits = Limits {
        spans_per_second: Some(1),
        samples_per_second: Some(2),
        label_sets: Some(3),
        concurrent_queries: Some(4),
        active_series: Some(5),
        label_values: Some(10),
        label_name_length: Some(6),
        label_value_length: Some(7),
        labels_per_series: Some(8),
        labels_per_info_series: Some(9),
        ..Limits::default()
    };
    let retention = Retention {
        raw_ms: Some(1),
        minutes_ms: Some(2),
        hours_ms: Some(3),
        exemplars_ms: Some(4),
        samples_ms: Some(5),
    };
    TenantSpec {
        revision: 0,
        retention,
        limits,
        metrics,
        tail_sampling: None,
        otlp_metrics: None,
        ha_pairs: None,
        has_collector_defaults: false,
    }
}

/// The commands with the fields for views, span processing and the rules of teams.
fn migration_commands() -> [MetadataCommand; 2] {
    let mut spec = TenantSpec { has_collector_defaults: true, ..TenantSpec::default() };
    spec.limits = Limits { rules: Some(1), rule_bytes: Some(2), ..Limits::default() };
    spec.metrics.job = Some(false);
    let price = ModelPrice {
        model: "m".into(),
        from: Some(Date(at(86_400_000))),
        input: 1.0,
        cache_read: Some(0.5),
        cache_write: Some(1.5),
        output: Some(2.0),
    };
    spec.metrics.prices = PriceList([price].into());
    spec.metrics.cutover = Some(Cutover::At(at(1500)));
    spec.metrics.names = Some(MetricNames {
        namespaces: vec!["n".into()],
        bare: true,
        span_name_label: Some("operation".into()),
        listed: vec!["otel".into()],
    });
    spec.metrics.spans = SpanProcessing {
        replace: vec![Replacement { pattern: "a".into(), with: "b".into() }],
        drop: vec![SpanFilter { span_kind: Some("SPAN_KIND_CLIENT".into()), ..Default::default() }],
        dimension_globs: vec!["http.*".into()],
        dimension_defaults: [("k".into(), "v".into())].into(),
        exclude_dimensions: vec!["span.name".into()],
        ..SpanProcessing::default()
    };
    assert!(spec.needs_level_2() && !tenant().needs_level_2());
    [
        ChangeRegistry(RegistryChange::PutTenant { name: Tenant::default(), spec: spec.into() }),
        PutRuleFiles { files: [].into(), expected: [("file".into(), 7)].into() },
    ]
}
