# Run with: promtool test rules deploy/alerts/tributary_test.yml
rule_files:
  - tributary.yml
evaluation_interval: 15s

tests:
  - name: an edge is lagging only if all cores say so, and a region only if all its edges are
    interval: 15s
    input_series:
      - series: 'tributary_cluster_edge_lag_seconds{instance="core-1:8888", edge="edge-1", region="eu"}'
        values: 15+15x60
      - series: 'tributary_cluster_edge_lag_seconds{instance="core-2:8888", edge="edge-1", region="eu"}'
        values: 15+15x60
      - series: 'tributary_cluster_edge_lag_seconds{instance="core-1:8888", edge="edge-2", region="eu"}'
        values: 15x23 30+15x36
      - series: 'tributary_cluster_edge_lag_seconds{instance="core-2:8888", edge="edge-2", region="eu"}'
        values: 15+15x60
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryEdgeLagging", alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      # Only core-2 sees edge-2 as lagging.
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryEdgeLagging", alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{edge="edge-1", region="eu", severity="warning"}', value: 1 }
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryRegionLagging", alertstate="firing"})
        eval_time: 6m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryRegionLagging", alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - { labels: '{region="eu", severity="critical"}', value: 1 }

  - name: an unreachable core causes one alert, and a restart causes none
    interval: 15s
    input_series:
      - series: 'tributary_core_up{instance="core-1:8888", core="core-3"}'
        values: 1x3 0x3 1x11 0x40
      - series: 'tributary_core_up{instance="core-2:8888", core="core-3"}'
        values: 1x3 0x3 1x11 0x40
      - series: 'tributary_core_up{instance="core-1:8888", core="core-2"}'
        values: 1x60
      - series: 'tributary_core_up{instance="core-3:8888", core="core-2"}'
        values: 1x18 0
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryCoreDown", alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryCoreDown", alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{core="core-3", severity="critical"}', value: 1 }
      # The last sample of core-3 says that core-2 does not answer.
      - expr: count_over_time(ALERTS{alertname="TributaryCoreLinkBroken", alertstate="firing"}[10m])
        eval_time: 10m
        exp_samples: []

  - name: a broken link without a relay causes an alert at each end
    interval: 15s
    input_series:
      - series: 'tributary_core_up{instance="core-1:8888", core="core-2"}'
        values: 0x40
      - series: 'tributary_core_up{instance="core-2:8888", core="core-1"}'
        values: 0x40
      - series: 'tributary_core_up{instance="core-3:8888", core="core-1"}'
        values: 1x40
      - series: 'tributary_core_up{instance="core-3:8888", core="core-2"}'
        values: 1x40
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryCoreLinkBroken", alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{instance="core-1:8888", core="core-2", severity="warning"}', value: 1 }
          - { labels: '{instance="core-2:8888", core="core-1", severity="warning"}', value: 1 }
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryCoreDown", alertstate="firing"})
        eval_time: 6m
        exp_samples: []

  - name: a link that stays faulty is named although both cores are up, and one that is faulty for a minute is not
    interval: 15s
    input_series:
      - series: 'tributary_core_up{instance="core-1:8888", core="core-2"}'
        values: 1x20
      - series: 'tributary_core_link_faulty{instance="core-1:8888", core="core-2"}'
        values: 0x3 1x4 0 1x10
      - series: 'tributary_core_link_faulty{instance="core-1:8888", core="core-3"}'
        values: 0x3 1x4 0x11
    promql_expr_test:
      - expr: count by (instance, core) (count_over_time(ALERTS{alertname="TributaryCoreLinkBroken", alertstate="firing"}[5m]))
        eval_time: 4m
        exp_samples:
          - { labels: '{instance="core-1:8888", core="core-2"}', value: 1 }

  - name: a core that is slow again and again is named with the cause, and one that is slow once is not
    interval: 15s
    input_series:
      - series: 'tributary_core_slow{instance="core-1:8888", core="core-3", cause="disk"}'
        values: 1x2 0 1x4 0 1x10
      - series: 'tributary_core_slow{instance="core-1:8888", core="core-3", cause="cpu"}'
        values: 0x20
      - series: 'tributary_core_slow{instance="core-1:8888", core="core-2", cause="cpu"}'
        values: 1x2 0x17
    promql_expr_test:
      - expr: count by (core, cause) (count_over_time(ALERTS{alertname="TributaryCoreSlow", alertstate="firing"}[5m]))
        eval_time: 3m
        exp_samples:
          - { labels: '{core="core-3", cause="disk"}', value: 1 }

  - name: one sample of a reverted core is announced for a quarter of an hour, and a divergence for as long as one core sees it
    interval: 15s
    input_series:
      - series: 'tributary_core_reverted{instance="core-1:8888", core="core-3"}'
        values: 0x3 1 0x70
      - series: 'tributary_cluster_diverged_raft_groups{instance="core-1:8888"}'
        values: 0x75
      - series: 'tributary_cluster_diverged_raft_groups{instance="core-2:8888"}'
        values: 0x59 1x15
    promql_expr_test:
      - expr: sum without (alertstate) (ALERTS{alertname=~"Tributary(CoreReverted|ReplicasDiverged)", alertstate="firing"})
        eval_time: 14m
        exp_samples:
          - { labels: '{alertname="TributaryCoreReverted", core="core-3", severity="warning"}', value: 1 }
      - expr: sum without (alertstate) (ALERTS{alertname=~"Tributary(CoreReverted|ReplicasDiverged)", alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - { labels: '{alertname="TributaryReplicasDiverged", severity="critical"}', value: 1 }

  - name: the catalogue is large if it exceeds the budget of its own core for an hour
    interval: 30s
    input_series:
      - series: 'tributary_store_catalogue_bytes{instance="core-1:8888"}'
        values: 200x140
      - series: 'tributary_store_catalogue_bytes{instance="core-2:8888"}'
        values: 200x140
      - series: 'tributary_memory_budget_bytes{instance="core-1:8888", consumer="catalogue"}'
        values: 100x140
      - series: 'tributary_memory_budget_bytes{instance="core-2:8888", consumer="catalogue"}'
        values: 500x140
    promql_expr_test:
      - expr: sum by (instance) (ALERTS{alertname="TributaryCatalogueLarge", alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - { labels: '{instance="core-1:8888"}', value: 1 }

  - name: deletion is paused only if it lags by more than a day on all cores
    interval: 15s
    input_series:
      - series: 'tributary_cluster_deletion_lag_seconds{instance="core-1:8888"}'
        values: 604800x30
      - series: 'tributary_cluster_deletion_lag_seconds{instance="core-2:8888"}'
        values: 3600x15 604800x14
    promql_expr_test:
      - expr: ALERTS{alertname="TributaryDeletionPaused"}
        eval_time: 3m
        exp_samples: []
      - expr: count(ALERTS{alertname="TributaryDeletionPaused", alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: "{}", value: 1 }

  - name: the clock of an edge is wrong if it is more than 30 seconds ahead or behind
    interval: 15s
    input_series:
      - series: 'tributary_cluster_edge_clock_offset_seconds{instance="core-1:8888", edge="edge-1"}'
        values: -300x20
      - series: 'tributary_cluster_edge_clock_offset_seconds{instance="core-2:8888", edge="edge-2"}'
        values: 86400x20
      - series: 'tributary_cluster_edge_clock_offset_seconds{instance="core-2:8888", edge="edge-3"}'
        values: 30x20
    promql_expr_test:
      - expr: sum by (edge) (ALERTS{alertname="TributaryEdgeClockWrong", alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{edge="edge-1"}', value: 1 }
          - { labels: '{edge="edge-2"}', value: 1 }

  - name: only the core with the wrong clock is named
    interval: 15s
    input_series:
      - series: 'tributary_core_clock_offset_seconds{instance="core-1:8888", core="core-3"}'
        values: -45x20
      - series: 'tributary_core_clock_offset_seconds{instance="core-2:8888", core="core-3"}'
        values: -45x20
      - series: 'tributary_core_clock_offset_seconds{instance="core-3:8888", core="core-1"}'
        values: 45x20
      - series: 'tributary_core_clock_offset_seconds{instance="core-2:8888", core="core-1"}'
        values: 0x20
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryCoreClockWrong", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryCoreClockWrong", alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{core="core-3", severity="warning"}', value: 1 }

  - name: a loss fires until it is acknowledged, and a single duplicate does not fire
    interval: 15s
    input_series:
      - series: 'tributary_cluster_unacknowledged_losses{instance="core-1:8888"}'
        values: 1x20 0x40
      - series: 'tributary_cluster_sampled_duplicates_total{instance="core-1:8888"}'
        values: 0x4 1x30 3x25
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"Tributary(DataLost|RetriesCountedTwice)", alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="TributaryDataLost"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertname=~"Tributary(DataLost|RetriesCountedTwice)", alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="TributaryRetriesCountedTwice"}', value: 1 }

  - name: shards may be under-replicated during a rolling upgrade
    interval: 15s
    input_series:
      - series: 'tributary_raft_shards_under_replicated{instance="core-1:8888"}'
        values: 30x80
      - series: 'tributary_raft_shards_under_replicated{instance="core-2:8888"}'
        values: 34x80
      - series: 'tributary_upgrade_lock_held{instance="core-1:8888", node="core/core-3"}'
        values: 1x32 0x47
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryShardsUnderReplicated", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryShardsUnderReplicated", alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - { labels: '{severity="warning"}', value: 1 }

  - name: shards have no leader only if no core knows one
    interval: 15s
    input_series:
      - series: 'tributary_raft_shards_without_leader{instance="core-1:8888"}'
        values: 64x40
      - series: 'tributary_raft_shards_without_leader{instance="core-2:8888"}'
        values: 0x19 5x20
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryShardsWithoutLeader", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryShardsWithoutLeader", alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - { labels: '{severity="critical"}', value: 1 }

  - name: a disk fills up if its forecast stays below two weeks for 15 minutes
    interval: 15s
    input_series:
      - series: 'tributary_store_disk_remaining_seconds{instance="core-1:8888"}'
        values: 1123200x70
      - series: 'tributary_store_disk_remaining_seconds{instance="core-2:8888"}'
        values: 1209600x70
      - series: 'tributary_store_disk_remaining_seconds{instance="core-3:8888"}'
        values: 2592000x40 86400x30
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryDiskFillingUp", alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - { labels: '{instance="core-1:8888", severity="warning"}', value: 1 }

  - name: a disk is nearly full below both 4 GiB and a tenth of its size
    interval: 15s
    input_series:
      - series: 'tributary_store_disk_free_bytes{instance="core-1:8888"}'
        values: 3e9x20
      - series: 'tributary_store_disk_size_bytes{instance="core-1:8888"}'
        values: 100e9x20
      - series: 'tributary_store_disk_free_bytes{instance="core-2:8888"}'
        values: 50e9x20
      - series: 'tributary_store_disk_size_bytes{instance="core-2:8888"}'
        values: 2000e9x20
      - series: 'tributary_store_disk_free_bytes{instance="edge-1:8888"}'
        values: 3e9x20
      - series: 'tributary_store_disk_size_bytes{instance="edge-1:8888"}'
        values: 10e9x20
    promql_expr_test:
      # The disk of core-2 is large, and that of edge-1 is small.
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryDiskNearlyFull", alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{instance="core-1:8888", severity="critical"}', value: 1 }

  - name: a certificate alert is relative to the certificate's own lifetime
    interval: 15s
    input_series:
      - series: 'tributary_link_certificate_remaining_seconds{instance="edge-1:8888"}'
        values: 3600-15x220
      - series: 'tributary_link_certificate_remaining_seconds{instance="edge-2:8888"}'
        values: 3600-15x119 3600-15x100
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryCertificateNotRenewed", alertstate="firing"})
        eval_time: 44m
        exp_samples: []
      # The other edge has renewed its certificate after half an hour.
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryCertificateNotRenewed", alertstate="firing"})
        eval_time: 52m
        exp_samples:
          - { labels: '{instance="edge-1:8888", severity="critical"}', value: 1 }

  - name: a node may follow a changing tenant registry with a delay, but may not keep lagging
    interval: 15s
    input_series:
      - series: 'tributary_tenant_registry_version{instance="core-1:8888"}'
        values: 3+1x40
      - series: 'tributary_tenant_registry_version{instance="edge-1:8888"}'
        values: 1+1x40
      - series: 'tributary_tenant_registry_version{instance="edge-2:8888"}'
        values: 3x40
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryTenantRegistryLagging", alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryTenantRegistryLagging", alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{instance="edge-2:8888", severity="warning"}', value: 1 }

  - name: rejected samples and unreadable rules cause alerts, and rejected OTLP logs do not
    interval: 15s
    input_series:
      - series: 'tributary_tenant_rejected_total{tenant="shop", reason="active_series"}'
        values: 0+100x40
      - series: 'tributary_tenant_rejected_total{tenant="shop", reason="otlp_logs"}'
        values: 0+100x40
      - series: 'tributary_rules_unreadable{tenant="shop"}'
        values: 1x40
    promql_expr_test:
      - expr: sum without (alertstate) (ALERTS{alertname=~"TributarySamplesRejected|TributaryRulesUnreadable", alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="TributarySamplesRejected", tenant="shop", reason="active_series", severity="warning"}', value: 1 }
          - { labels: '{alertname="TributaryRulesUnreadable", tenant="shop", severity="critical"}', value: 1 }

  - name: rules that were paused after a crash cause an alert, and those that an operator has paused do not
    interval: 15s
    input_series:
      - series: 'tributary_rules_paused{tenant="shop", kind="rules", cause="crash"}'
        values: 1x8
      - series: 'tributary_rules_paused{tenant="depot", kind="rules", cause="operator"}'
        values: 1x8
    promql_expr_test:
      - expr: sum without (alertstate) (ALERTS{alertname="TributaryRulesPaused", alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="TributaryRulesPaused", tenant="shop", kind="rules", severity="critical"}', value: 1 }

  - name: failing queries cause an alert, however many remote writes and health checks succeed
    interval: 15s
    input_series:
      - series: 'tributary_api_requests_refused_total{reason="timeout"}'
        values: 0+5x40
      - series: 'tributary_api_requests_total{handler="/api/v1/query"}'
        values: 0+10x40
      - series: 'tributary_api_requests_total{handler="/api/v1/write"}'
        values: 0+1000x40
      - series: 'tributary_api_requests_total{handler="/health"}'
        values: 0+1000x40
    promql_expr_test:
      - expr: count(ALERTS{alertname="TributaryQueriesFailing", alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: "{}", value: 1 }

  - name: a backup lags only if no core knows of a later upload
    interval: 15s
    input_series:
      - series: 'tributary_backup_lag_seconds{instance="core-1:8888"}'
        values: 0+15x100
      - series: 'tributary_backup_lag_seconds{instance="core-2:8888"}'
        values: 10x40 10+15x60
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryBackupLagging", alertstate="firing"})
        eval_time: 19m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="TributaryBackupLagging", alertstate="firing"})
        eval_time: 22m
        exp_samples:
          - { labels: '{severity="warning"}', value: 1 }

  - name: a destination's backlog and its losses fire alerts, and its filters do not
    interval: 15s
    input_series:
      - series: 'tributary_forward_lag_seconds{instance="edge-1:8888", destination="jaeger"}'
        values: 0+15x40
      - series: 'tributary_forward_dropped_items_total{instance="edge-1:8888", destination="jaeger", reason="filtered"}'
        values: 0+15x40
      - series: 'tributary_forward_dropped_items_total{instance="edge-1:8888", destination="jaeger", reason="queue_full"}'
        values: 0x20 5+5x20
      - series: 'tributary_forward_failures_total{instance="edge-1:8888", destination="loki", reason="credential"}'
        values: 0+2x40
      - series: 'tributary_tail_sampling_disconnected{instance="edge-1:8888", tenant="shop"}'
        values: 0x40
      - series: 'tributary_tail_sampling_evicted_spans_total{instance="edge-2:8888", tenant="shop"}'
        values: 0+9x40
      - series: 'tributary_source_up{instance="edge-2:8888", source="bus"}'
        values: 0x40
    promql_expr_test:
      - expr: sum by (source) (ALERTS{alertname="TributarySourceFailing", alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{source="bus"}', value: 1 }
      - expr: sum by (instance) (ALERTS{alertname="TributaryTracesIncomplete", alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - { labels: '{instance="edge-2:8888"}', value: 1 }
      - expr: sum by (reason) (ALERTS{alertname="TributaryDestinationMisconfigured", alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - { labels: '{reason="credential"}', value: 1 }
      - expr: sum by (alertname) (ALERTS{destination="jaeger", alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="TributaryDestinationLagging"}', value: 1 }
      - expr: sum by (reason) (ALERTS{alertname="TributaryForwardedDataDropped", alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{reason="queue_full"}', value: 1 }

  - name: a target of remote write that lags or rejects samples fires alerts, and repeated samples do not
    interval: 15s
    input_series:
      - series: 'tributary_remote_write_out_lag_seconds{instance="core-1:8888", target="mimir"}'
        values: 30+15x80
      - series: 'tributary_remote_write_out_lag_seconds{instance="core-1:8888", target="victoria"}'
        values: 30x80
      - series: 'tributary_remote_write_out_duplicate_samples_total{instance="core-1:8888", target="mimir"}'
        values: 0+100x80
      - series: 'tributary_remote_write_out_rejected_samples_total{instance="core-1:8888", target="mimir"}'
        values: 0x80
      - series: 'tributary_remote_write_out_rejected_samples_total{instance="core-1:8888", target="victoria"}'
        values: 0x60 2000x20
      - series: 'tributary_remote_write_out_unconfirmed_samples_total{instance="core-1:8888", target="amazon"}'
        values: 0x60 2000x20
    promql_expr_test:
      - expr: sum by (alertname, target) (ALERTS{target!="", alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: sum by (alertname, target) (ALERTS{target!="", alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - { labels: '{alertname="TributaryRemoteWriteLagging", target="mimir"}', value: 1 }
          - { labels: '{alertname="TributaryRemoteWriteRejected", target="victoria"}', value: 1 }
          - { labels: '{alertname="TributaryRemoteWriteRejected", target="amazon"}', value: 1 }

  - name: a cluster that stops storing its own metrics fires an alert, and one core that stops does not
    interval: 15s
    input_series:
      - series: 'tributary_store_log_bytes{instance="core-1:8888"}'
        values: 1x8
      - series: 'tributary_store_log_bytes{instance="core-2:8888"}'
        values: 1x40
    promql_expr_test:
      - expr: count(ALERTS{alertname="TributarySelfMetricsMissing", alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: count(ALERTS{alertname="TributarySelfMetricsMissing", alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - { labels: "{}", value: 1 }

  - name: new templates are announced for an hour, and not again by another leader
    interval: 1m
    input_series:
      - series: 'tributary_tenant_templates{instance="core-1:8888", tenant="shop", service="web"}'
        values: 5x70
      - series: 'tributary_tenant_templates{instance="core-2:8888", tenant="shop", service="web"}'
        values: _x80 9x20
    promql_expr_test:
      - expr: count(ALERTS{alertname="TributaryTemplatesApplied", service="web"})
        eval_time: 1m
        exp_samples:
          - { labels: "{}", value: 1 }
      - expr: ALERTS{alertname="TributaryTemplatesApplied"}
        eval_time: 85m
        exp_samples: []

  - name: an old edge is no reason for an alert, but an old core is
    interval: 1m
    input_series:
      - series: 'tributary_build_info{role="core", version="2"}'
        values: 1x300
      - series: 'tributary_build_info{role="edge", version="1"}'
        values: 1x300
      - series: 'tributary_build_info{role="core", version="1"}'
        values: _x150 1x150
    promql_expr_test:
      - expr: ALERTS{alertname="TributaryVersionsDiffer"}
        eval_time: 140m
        exp_samples: []
      - expr: count(ALERTS{alertname="TributaryVersionsDiffer", alertstate="firing"})
        eval_time: 280m
        exp_samples:
          - { labels: "{}", value: 1 }

  - name: one failure of a task is announced for a quarter of an hour
    interval: 1m
    input_series:
      - series: 'tributary_task_failures_total{instance="core-1:8888"}'
        values: 0x4 1x20
    promql_expr_test:
      - expr: count(ALERTS{alertname="TributaryTaskFailed", alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: "{}", value: 1 }
      - expr: ALERTS{alertname="TributaryTaskFailed"}
        eval_time: 22m
        exp_samples: []
