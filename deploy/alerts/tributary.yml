# The alerts of a cluster about itself. They are built into the program; docs/guides/operations.md says what to do about each.
#
# A node that stops writes no stale markers, so its last samples would count for five minutes. Gauges are therefore read
# with last_over_time(...[1m]). An unreachable node delivers no metrics, so the alerts about it use those of the cores.
#
# Test with: promtool test rules deploy/alerts/tributary_test.yml
# Where a rule adds up the metrics of edges, it compares each series first. Otherwise one NaN from a stolen edge would hide all others.
groups:
  # The evaluator knows this rule group by its name, and withholds its notifications while other alerts may not fire.
  - name: tributary-watchdog
    interval: 15s
    rules:
      - alert: TributaryWatchdog
        expr: vector(1)
        labels:
          severity: none
        annotations:
          summary: "The cluster evaluates its rules and sends its alerts."
          description: "This alert always fires. Its notifications stop when its evaluation fails, shards cannot be read or written, or most rule groups are more than two minutes behind."
          runbook: docs/guides/operations.md#tributarywatchdog

  - name: tributary-edges
    interval: 15s
    rules:
      # The lowest value counts, since a core that is catching up sees all edges as lagging.
      - alert: TributaryEdgeLagging
        expr: min by (edge, region) (last_over_time(tributary_cluster_edge_lag_seconds[1m])) > 120
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The edge {{ $labels.edge }} is lagging by more than two minutes."
          description: "The edge is down, is unreachable, or is sending a backlog. Queries lack its latest counts."
          runbook: docs/guides/operations.md#tributaryedgelagging

      - alert: TributaryRegionLagging
        expr: min by (region) (last_over_time(tributary_cluster_edge_lag_seconds{region!=""}[1m])) > 120
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "All edges of the region {{ $labels.region }} are lagging."
          description: "Queries and rules lack the latest counts of the whole region."
          runbook: docs/guides/operations.md#tributaryregionlagging

      - alert: TributaryEdgeClockWrong
        expr: min by (edge) (abs(last_over_time(tributary_cluster_edge_clock_offset_seconds[1m]))) > 30
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The clock of the edge {{ $labels.edge }} differs from the cluster time by {{ $value | humanizeDuration }}."
          description: "The edge checks timestamps and ends its windows by that clock, so its data may be late or dropped."
          runbook: docs/guides/operations.md#tributaryedgeclockwrong

      - alert: TributaryRequestsRefused
        expr: |
          sum by (instance, reason) (
            increase(tributary_edge_requests_refused_total{reason=~"overload|memory|journal|forwarding_queue|unfinished|panic"}[2m])
          ) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} refuses spans, with the reason {{ $labels.reason }}."
          description: "The node cannot accept all requests. Spans are lost once their exporters stop retrying."
          runbook: docs/guides/operations.md#tributaryrequestsrefused

      - alert: TributaryRequestsInvalid
        expr: |
          sum by (reason) (
            increase(tributary_edge_requests_refused_total{reason=~"bad_data|too_large|content_type|encoding|api_key"}[5m]) > 0
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Clients keep sending requests that are refused with the reason {{ $labels.reason }}."
          description: "Exporters do not retry these requests, so their spans are lost."
          runbook: docs/guides/operations.md#tributaryrequestsinvalid

      - alert: TributaryDestinationLagging
        expr: max by (instance, destination) (last_over_time(tributary_forward_lag_seconds[1m])) > 120
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Data on {{ $labels.instance }} has waited for the destination {{ $labels.destination }} for minutes."
          description: "The destination is down or slow, or its address or credential is wrong. The node's /health/status says which."
          runbook: docs/guides/operations.md#tributarydestinationlagging

      - alert: TributaryTracesIncomplete
        expr: >-
          max by (instance) (last_over_time(tributary_tail_sampling_disconnected[1m])) > 0
          or sum by (instance) (increase(tributary_tail_sampling_evicted_spans_total[5m])) > 0
          or sum by (instance) (increase(tributary_tail_sampling_unpublished_decisions_total[5m])) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Tail sampling on {{ $labels.instance }} may keep only parts of traces."
          description: "The node cannot exchange trace ids with the cores, or has no capacity to let spans wait. Its /health/status says which."
          runbook: docs/guides/operations.md#tributarytracesincomplete

      - alert: TributarySourceFailing
        expr: >-
          min by (instance, source) (min_over_time(tributary_source_up[1m])) == 0
          or sum by (instance, source) (increase(tributary_source_messages_total{outcome="rejected"}[5m])) > 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot read the Kafka source {{ $labels.source }}, or skips messages of it."
          description: "The node's /health/status and its log say why."
          runbook: docs/guides/operations.md#tributarysourcefailing

      - alert: TributaryDestinationMisconfigured
        expr: sum by (destination, reason) (increase(tributary_forward_failures_total{reason=~"credential|address"}[1m]) > 0)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.reason }} of the destination {{ $labels.destination }} is wrong."
          description: "Its data waits in the queue. Correct its headers and tls for a credential, and its endpoint, protocol and signals for an address."
          runbook: docs/guides/operations.md#tributarydestinationmisconfigured

      - alert: TributaryForwardedDataDropped
        expr: sum by (destination, reason) (increase(tributary_forward_dropped_items_total{reason!="filtered"}[5m]) > 0)
        labels:
          severity: warning
        annotations:
          summary: "Data for the destination {{ $labels.destination }} is dropped, with the reason {{ $labels.reason }}."
          description: "These spans, data points or log records will not arrive there. The span metrics are not affected."
          runbook: docs/guides/operations.md#tributaryforwardeddatadropped

      - alert: TributarySpansDropped
        expr: sum by (instance, reason) (increase(tributary_edge_spans_dropped_total[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} drops spans, with the reason {{ $labels.reason }}."
          description: "The spans cannot be read, or end too far in the past or in the future. In the second case, the clock of a client or of the node is probably wrong."
          runbook: docs/guides/operations.md#tributaryspansdropped

      - alert: TributaryLabelSetsOverflowing
        expr: sum by (instance, reason) (increase(tributary_edge_spans_overflowed_total[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} counts spans in overflow groups, with the reason {{ $labels.reason }}."
          description: "There are too many label sets. New ones lose their span name or dimensions. 'tributary ctl cardinality' names the service."
          runbook: docs/guides/operations.md#tributarylabelsetsoverflowing

      - alert: TributaryCardinalityNearLimit
        expr: max by (tenant, limit, service, label) (last_over_time(tributary_tenant_cardinality_ratio[3m])) >= 0.8
        labels:
          severity: warning
        annotations:
          summary: "The label {{ $labels.label }} of the service {{ $labels.service }} has many values."
          description: "The tenant {{ $labels.tenant }} is at {{ $value | humanizePercentage }} of its limit {{ $labels.limit }} today. At the limit, that label loses its rare new values."
          runbook: docs/guides/operations.md#tributarycardinalitynearlimit

      - alert: TributaryTemplatesApplied
        expr: |
          max by (tenant, service) (last_over_time(tributary_tenant_templates[3m]))
            unless max by (tenant, service) (last_over_time(tributary_tenant_templates[1d] offset 1h))
        labels:
          severity: warning
        annotations:
          summary: "Templates now replace span names of the service {{ $labels.service }}."
          description: "It has had more than 1,000 names in a day. 'tributary ctl template list --tenant {{ $labels.tenant }}' shows the templates."
          runbook: docs/guides/operations.md#tributarytemplatesapplied

      - alert: TributaryBatchesLost
        expr: |
          sum by (instance) (
            increase(tributary_edge_batches_rejected_total[15m]) + increase(tributary_edge_batches_dropped_total[15m])
              + increase(tributary_edge_batches_lost_total[15m])
          ) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} could not deliver some of its batches."
          description: "A shard has rejected them permanently or lacks them after a restore, or they were damaged. Their counts may be lost."
          runbook: docs/guides/operations.md#tributarybatcheslost

      - alert: TributaryDataLost
        expr: max(last_over_time(tributary_cluster_unacknowledged_losses[1m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "The cluster may lack data that it had acknowledged."
          description: "'tributary ctl loss list' shows the periods. This alert fires until an operator acknowledges each loss."
          runbook: docs/guides/operations.md#tributarydatalost

      # One in 256 requests is sampled. A single duplicate can come from the crash of an edge.
      - alert: TributaryRetriesCountedTwice
        expr: sum(increase(tributary_cluster_sampled_duplicates_total[1h])) >= 2
        labels:
          severity: warning
        annotations:
          summary: "Several edges count the same requests."
          description: "A load balancer sends retries to another edge, so some hundred requests or more have counted twice within an hour."
          runbook: docs/guides/operations.md#tributaryretriescountedtwice

      - alert: TributaryTenantAtLimit
        expr: sum by (tenant) (increase(tributary_tenant_requests_refused_total[2m]) > 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The tenant {{ $labels.tenant }} is above a limit or its share."
          description: "Requests of the tenant have been refused for five minutes."
          runbook: docs/guides/operations.md#tributarytenantatlimit

      # OTLP logs are left out: many SDKs send them by default. The web UI and the log name them.
      # Whole requests, spans and forwarded data have alerts of their own.
      - alert: TributarySamplesRejected
        expr: sum by (tenant, reason) (increase(tributary_tenant_rejected_total{reason!~"otlp_.*|kafka_message|request_.*|span_.*|forward_.*"}[2m]) > 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Samples of the tenant {{ $labels.tenant }} are rejected: {{ $labels.reason }}."
          description: "For five minutes, remote write or OTLP requests have contained samples that cannot be stored. Senders do not retry them."
          runbook: docs/guides/operations.md#tributarysamplesrejected

  - name: tributary-nodes
    interval: 15s
    rules:
      - alert: TributaryCoreDown
        expr: max by (core) (last_over_time(tributary_core_up[1m])) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The core {{ $labels.core }} is unreachable from all other cores."
          description: "Its shards have one replica less. If a second core fails, some of them may stop."
          runbook: docs/guides/operations.md#tributarycoredown

      # The core with the wrong clock sees all others as wrong, but these agree with each other.
      - alert: TributaryCoreClockWrong
        expr: min by (core) (abs(last_over_time(tributary_core_clock_offset_seconds[1m]))) > 30
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.core }} differs from those of all other cores."
          description: "The difference is more than 30 seconds. The core uses the cluster time instead. If no quorum of clocks agrees, no data expires."
          runbook: docs/guides/operations.md#tributarycoreclockwrong

      # A core that has got its work back may become slow again at once, so a short recovery does not end the alert.
      - alert: TributaryCoreSlow
        expr: max by (core, cause) (max_over_time(tributary_core_slow[1m])) == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The core {{ $labels.core }} is much slower than the others, with the cause {{ $labels.cause }}."
          description: "It has given up its leaderships and edges. If another core fails, writes wait for this one."
          runbook: docs/guides/operations.md#tributarycoreslow

      # The state ends when the replicas are copied, which may take only seconds.
      - alert: TributaryCoreReverted
        expr: max by (core) (max_over_time(tributary_core_reverted[15m])) == 1
        labels:
          severity: warning
        annotations:
          summary: "The data folder of {{ $labels.core }} has gone back in time."
          description: "The core was probably started from a disk snapshot. Its replicas do not vote until they are copied again."
          runbook: docs/guides/operations.md#tributarycorereverted

      - alert: TributaryNodeRestarting
        expr: max by (instance) (resets(tributary_probe_rounds_total[15m])) > 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps restarting."
          description: "The node has restarted more than three times in 15 minutes."
          runbook: docs/guides/operations.md#tributarynoderestarting

      - alert: TributaryTaskFailed
        expr: max by (instance) (increase(tributary_task_failures_total[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "An internal task of {{ $labels.instance }} has failed."
          description: "This is a bug. The node has restarted the task, or has stopped the affected shard."
          runbook: docs/guides/operations.md#tributarytaskfailed

      - alert: TributaryPortDown
        expr: max by (job, instance) (last_over_time(up{job=~"tributary(-.+)?"}[1m])) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The port {{ $labels.instance }} does not answer."
          description: "The node runs, but its probes of this port fail. Clients probably fail too."
          runbook: docs/guides/operations.md#tributaryportdown

      - alert: TributaryQueriesFailing
        expr: |
          sum(increase(tributary_api_requests_refused_total{reason=~"timeout|unavailable|internal"}[2m]))
            / sum(increase(tributary_api_requests_total{handler=~"/api/v1/.*|/federate", handler!~"/api/v1/(write|push)"}[2m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "More than 5 % of the requests to the query API fail."
          description: "They time out, find the cluster unavailable, or meet an internal error."
          runbook: docs/guides/operations.md#tributaryqueriesfailing

  - name: tributary-shards
    interval: 15s
    rules:
      # The lowest value counts, since a core that is partitioned from the others knows no leader at all.
      - alert: TributaryShardsWithoutLeader
        expr: min(last_over_time(tributary_raft_shards_without_leader[1m])) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Some shards have no leader."
          description: "These shards accept no writes. The edges buffer their counts meanwhile."
          runbook: docs/guides/operations.md#tributaryshardswithoutleader

      # In an upgrade, one core after the other is catching up.
      - alert: TributaryShardsUnderReplicated
        expr: |
          sum(last_over_time(tributary_raft_shards_under_replicated[1m])) > 0
            unless on () max_over_time(tributary_upgrade_lock_held{node=~"core/.*"}[2m]) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Some shards are under-replicated."
          description: "A core is unreachable, is catching up, or has damaged replicas. Another failure may stop these shards."
          runbook: docs/guides/operations.md#tributaryshardsunderreplicated

      - alert: TributaryShardFailed
        expr: max by (instance) (last_over_time(tributary_store_failed_shards[1m])) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has shards that are damaged or cannot be read."
          description: "The core has not been able to reopen them, or to copy them from another core."
          runbook: docs/guides/operations.md#tributaryshardfailed

      - alert: TributaryReplicasDiverged
        expr: max(last_over_time(tributary_cluster_diverged_raft_groups[1m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "Replicas of a shard or of the cluster metadata have diverged."
          description: "Some cores may lack acknowledged data, or accept a revoked API key. 'tributary ctl status' names the cores that differ."
          runbook: docs/guides/operations.md#tributaryreplicasdiverged

      - alert: TributaryLeadersUnstable
        expr: |
          min(increase(tributary_raft_leader_changes_total[5m])) > 10
            unless on () max_over_time(tributary_upgrade_lock_held{node=~"core/.*"}[2m]) == 1
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: "The leaders of the shards keep changing."
          description: "Each election pauses the writes of a shard. The network, a disk or a core is probably too slow."
          runbook: docs/guides/operations.md#tributaryleadersunstable

  - name: tributary-disks
    interval: 15s
    rules:
      - alert: TributaryDiskFillingUp
        expr: min by (instance) (last_over_time(tributary_store_disk_remaining_seconds[1m])) / 86400 < 14
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full in {{ $value }} days."
          description: "New data takes more space than retention frees. Enlarge the disk, add cores or shorten the retention."
          runbook: docs/guides/operations.md#tributarydiskfillingup

      - alert: TributaryCatalogueLarge
        expr: |
          max by (instance) (last_over_time(tributary_store_catalogue_bytes[1m]))
            > max by (instance) (last_over_time(tributary_memory_budget_bytes{consumer="catalogue"}[1m]))
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The catalogue of stored data takes {{ $value | humanize1024 }}B on {{ $labels.instance }}, which is more than its budget."
          description: "It grows with the tenants and with the age of their data. Raise the setting 'memory', or shorten the retention."
          runbook: docs/guides/operations.md#tributarycataloguelarge

      # The lowest value counts, since the cores adopt the deletion clock that is furthest ahead.
      - alert: TributaryDeletionPaused
        expr: min(last_over_time(tributary_cluster_deletion_lag_seconds[1m])) > 86400
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Data and backups expire {{ $value | humanizeDuration }} late."
          description: "The cluster time has jumped ahead, or the cluster was stopped. Correct the clocks, or run 'tributary ctl clock confirm' if they are right."
          runbook: docs/guides/operations.md#tributarydeletionpaused

      - alert: TributaryDiskSpaceLow
        expr: |
          max by (instance) (
            last_over_time(tributary_store_disk_free_bytes[1m]) / last_over_time(tributary_store_disk_size_bytes[1m])
          ) < 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Less than 10 % of the disk of {{ $labels.instance }} is free."
          description: "Enlarge the disk with the data folder before it is full."
          runbook: docs/guides/operations.md#tributarydiskspacelow

      # This is twice the reserve at which shards refuse counts, and with them the samples that this alert needs.
      - alert: TributaryDiskNearlyFull
        expr: |
          min by (instance) (
            last_over_time(tributary_store_disk_free_bytes[1m])
              < clamp_max(last_over_time(tributary_store_disk_size_bytes[1m]) / 10, 4 * 1024 ^ 3)
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full."
          description: "The node will soon be unable to store counts."
          runbook: docs/guides/operations.md#tributarydisknearlyfull

      - alert: TributarySelfMetricsMissing
        expr: count(last_over_time(tributary_store_log_bytes[6h])) unless count(last_over_time(tributary_store_log_bytes[2m]))
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "The cluster no longer stores its own metrics."
          description: "Its disks may be full. Most other alerts cannot fire without these metrics."
          runbook: docs/guides/operations.md#tributaryselfmetricsmissing

      - alert: TributaryDiskSlow
        expr: |
          max by (instance) (
            rate(tributary_store_log_sync_duration_seconds_sum[2m]) / rate(tributary_store_log_sync_duration_seconds_count[2m]) > 0.5
              or rate(tributary_edge_journal_sync_duration_seconds_sum[2m]) / rate(tributary_edge_journal_sync_duration_seconds_count[2m]) > 0.5
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow."
          description: "Writing and syncing takes more than half a second on average, and clients wait for it."
          runbook: docs/guides/operations.md#tributarydiskslow

      - alert: TributaryDiskWritesFailing
        expr: |
          sum by (instance) (
            increase(tributary_edge_journal_failures_total[5m]) > 0
              or last_over_time(tributary_edge_disk_full[1m]) > 0
              or increase(tributary_store_checkpoint_failures_total[5m]) > 0
              or increase(tributary_store_reopened_total[5m]) > 0
          )
        labels:
          severity: critical
        annotations:
          summary: "Writes to the disk of {{ $labels.instance }} have failed."
          description: "The journal or a shard could not write in the last five minutes. The disk is full or faulty."
          runbook: docs/guides/operations.md#tributarydiskwritesfailing

      - alert: TributaryDataDamaged
        expr: |
          sum by (instance) (
            last_over_time(tributary_edge_journal_damaged_bytes[1m]) > 0
              or increase(tributary_store_log_records_lost_total[1h]) > 0
          )
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has found damaged records on its disk."
          description: "Records of the journal or of the shards' log could not be read. Counts may be lost."
          runbook: docs/guides/operations.md#tributarydatadamaged

  - name: tributary-links
    interval: 15s
    rules:
      # Each end of a link reports it. While a third core relays, the other end counts as up, and the link as faulty, which
      # heavy loss may interrupt. Without a relay, some cores reach a core and others do not.
      - alert: TributaryCoreLinkBroken
        expr: |
          max by (instance, core) (
            avg_over_time(tributary_core_link_faulty[1m]) >= 0.5
              or (last_over_time(tributary_core_up[1m]) == 0 and on (core) last_over_time(tributary_core_up[1m]) == 1)
          )
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The link from {{ $labels.instance }} to {{ $labels.core }} is broken or loses packets."
          description: "Both cores run. A third core relays their requests if it can, and 'tributary ctl status' says whether one does."
          runbook: docs/guides/operations.md#tributarycorelinkbroken

      # The highest value of the last day stands for the lifetime, which is a setting. Nodes renew after half of it.
      - alert: TributaryCertificateNotRenewed
        expr: |
          min by (instance) (
            last_over_time(tributary_link_certificate_remaining_seconds[1m])
              < max_over_time(tributary_link_certificate_remaining_seconds[1d]) / 4
          )
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has not renewed its certificate."
          description: "Less than a quarter of its lifetime is left. Once it has expired, the node cannot reach the cores."
          runbook: docs/guides/operations.md#tributarycertificatenotrenewed

      - alert: TributaryProtocolErrors
        expr: sum(increase(tributary_link_protocol_errors_total[15m]) > 0)
        labels:
          severity: warning
        annotations:
          summary: "Nodes get answers that the protocol does not allow."
          description: "Their releases are incompatible, or there is a bug."
          runbook: docs/guides/operations.md#tributaryprotocolerrors

      # The offset gives a change a minute to reach all nodes.
      - alert: TributaryTenantRegistryLagging
        expr: |
          max by (instance) (last_over_time(tributary_tenant_registry_version[1m]))
            < scalar(max(last_over_time(tributary_tenant_registry_version{role!="edge"}[1m] offset 1m)))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses outdated tenants and API keys."
          description: "The node refuses new API keys, and still accepts revoked ones."
          runbook: docs/guides/operations.md#tributarytenantregistrylagging

  - name: tributary-rollouts
    interval: 15s
    rules:
      - alert: TributaryReleaseFailed
        expr: min by (node) (last_over_time(tributary_upgrade_failed_releases[1m])) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A release has failed on {{ $labels.node }}."
          description: "The release is not tried again, so the rollout has stopped."
          runbook: docs/guides/operations.md#tributaryreleasefailed

      - alert: TributaryUpgradeStuck
        expr: min by (node) (last_over_time(tributary_upgrade_lock_held[1m])) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} has held the upgrade lock for ten minutes."
          description: "The node has reported neither success nor failure, and other nodes wait for it."
          runbook: docs/guides/operations.md#tributaryupgradestuck

      - alert: TributaryVersionsDiffer
        expr: |
          count(count by (version) (last_over_time(tributary_build_info{role!="edge"}[1m]))) > 1
            unless on () max_over_time(tributary_upgrade_lock_held[10m]) == 1
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: "Cores have run different versions for two hours."
          description: "An upgrade was begun and not completed."
          runbook: docs/guides/operations.md#tributaryversionsdiffer

  - name: tributary-rules
    interval: 15s
    rules:
      - alert: TributaryRulesFailing
        expr: max by (tenant, file, rule_group) (last_over_time(tributary_rules_failing[1m])) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Rules of the rule group {{ $labels.rule_group }} of the tenant {{ $labels.tenant }} fail."
          description: "These rules in {{ $labels.file }} record nothing, and their alerts do not change."
          runbook: docs/guides/operations.md#tributaryrulesfailing

      - alert: TributaryRulesUnreadable
        expr: max by (tenant) (last_over_time(tributary_rules_unreadable[1m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "A rule file or a saved state of the tenant {{ $labels.tenant }} cannot be read."
          description: "The rules in an unreadable file are not evaluated. If the saved state is unreadable, its alerts start again as inactive."
          runbook: docs/guides/operations.md#tributaryrulesunreadable

      # The range bridges a move of the tenant to another core.
      - alert: TributaryRulesPaused
        expr: max by (tenant, kind) (last_over_time(tributary_rules_paused{cause="crash"}[1m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "The {{ $labels.kind }} of the tenant {{ $labels.tenant }} are paused, because they crash the cores."
          description: "They record nothing and send no alerts until an operator resumes them. All other rules run."
          runbook: docs/guides/operations.md#tributaryrulespaused

      # Evaluations wait for about a minute while an edge is late.
      - alert: TributaryRuleGroupLagging
        expr: max by (tenant, file, rule_group) (last_over_time(tributary_rule_group_lag_seconds[1m])) > 180
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The rule group {{ $labels.rule_group }} of the tenant {{ $labels.tenant }} is lagging by more than three minutes."
          description: "The alerts and recorded series of this rule group in {{ $labels.file }} come late."
          runbook: docs/guides/operations.md#tributaryrulegrouplagging

      - alert: TributaryRuleEvaluationsMissed
        expr: sum(increase(tributary_rule_group_iterations_missed_total[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Evaluations of rules keep being skipped."
          description: "Recorded series have gaps, and short faults may cause no alert."
          runbook: docs/guides/operations.md#tributaryruleevaluationsmissed

  - name: tributary-remote-write
    interval: 15s
    rules:
      - alert: TributaryRemoteWriteLagging
        expr: max by (target) (last_over_time(tributary_remote_write_out_lag_seconds[1m])) > 900
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The remote write target {{ $labels.target }} is lagging by more than 15 minutes."
          description: "The target is down or slow, or its URL or credential is wrong. Its samples wait in the shards."
          runbook: docs/guides/operations.md#tributaryremotewritelagging

      - alert: TributaryRemoteWriteRejected
        expr: |
          sum by (target) (increase(tributary_remote_write_out_rejected_samples_total[5m])) > 0
            or sum by (target) (increase(tributary_remote_write_out_unconfirmed_samples_total[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "The remote write target {{ $labels.target }} rejects samples."
          description: "These samples are not sent again, so the target has gaps. Tributary still has them."
          runbook: docs/guides/operations.md#tributaryremotewriterejected

  - name: tributary-backup
    interval: 15s
    rules:
      - alert: TributaryBackupLagging
        expr: min(last_over_time(tributary_backup_lag_seconds[1m])) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The backup lags by {{ $value | humanizeDuration }}."
          description: "The edges keep what the backup lacks, as long as their outboxes have free space."
          runbook: docs/guides/operations.md#tributarybackuplagging

      - alert: TributaryBackupFailing
        expr: sum by (instance) (increase(tributary_backup_failures_total[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps failing to use the bucket of the backup."
          description: "Tables, the log or the cluster metadata are not uploaded, or a shard is not rebuilt."
          runbook: docs/guides/operations.md#tributarybackupfailing

      - alert: TributaryBackupUnverified
        expr: |
          max(last_over_time(tributary_backup_verification_problems[1m])) > 0
            or min(last_over_time(tributary_backup_unverified_seconds[1m])) > 9 * 86400
        labels:
          severity: warning
        annotations:
          summary: "The backup is damaged, or was not verified for more than nine days."
          description: "Some times may not be restorable."
          runbook: docs/guides/operations.md#tributarybackupunverified

  - name: tributary-notifications
    interval: 15s
    rules:
      - alert: TributaryNotificationsFailing
        expr: sum by (alertmanager) (increase(tributary_notifications_errors_total[3m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Alerts cannot be sent to {{ $labels.alertmanager }}."
          description: "Requests to this Alertmanager have been failing for five minutes."
          runbook: docs/guides/operations.md#tributarynotificationsfailing

      - alert: TributaryNotificationsDropped
        expr: sum by (alertmanager) (increase(tributary_notifications_dropped_total[10m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "Alerts for {{ $labels.alertmanager }} were dropped."
          description: "This Alertmanager has not received some alerts of the last ten minutes."
          runbook: docs/guides/operations.md#tributarynotificationsdropped
