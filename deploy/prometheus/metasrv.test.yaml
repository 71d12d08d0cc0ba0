# Tests of the alerts, for promtool: make alerts
rule_files: [metasrv.rules.yaml]
evaluation_interval: 30s
group_eval_order: [metasrv.rules, metasrv.symptoms, metasrv.causes] # otherwise it is random

tests:
  # One member after the other restarts, each within two minutes. The leader m1 is the last one.
  - name: a rolling restart fires no warning
    interval: 30s
    input_series:
      - {series: 'up{job="metasrv", instance="m1"}', values: '1x20 0x3 1x40'}
      - {series: 'up{job="metasrv", instance="m2"}', values: '1x4 0x3 1x56'}
      - {series: 'up{job="metasrv", instance="m3"}', values: '1x12 0x3 1x48'}
      - {series: 'metasrv_is_leader{job="metasrv", instance="m1"}', values: '1x20 stale _x3 0x39'}
      - {series: 'metasrv_is_leader{job="metasrv", instance="m2"}', values: '0x4 stale _x3 0x11 1x43'}
      - {series: 'metasrv_is_leader{job="metasrv", instance="m3"}', values: '0x12 stale _x3 0x47'}
      - {series: 'metasrv_leader_terms_total{job="metasrv", instance="m1"}', values: '7x20 stale _x3 0x39'}
      - {series: 'metasrv_leader_terms_total{job="metasrv", instance="m2"}', values: '3x4 stale _x3 0x14 1x40'}
      - {series: 'metasrv_ready{job="metasrv", instance="m1"}', values: '1x20 stale _x3 0x3 1x35'}
      - {series: 'metasrv_ready{job="metasrv", instance="m2"}', values: '1x4 stale _x3 0x3 1x51'}
      - {series: 'metasrv_member_silent_seconds{job="metasrv", instance="m1", member="m2"}', values: '0x4 30+30x3 0x12 stale'}
      - {series: 'metasrv_member_silent_seconds{job="metasrv", instance="m1", member="m3"}', values: '0x12 30+30x3 0x4 stale'}
      - {series: 'metasrv_member_silent_seconds{job="metasrv", instance="m2", member="m1"}', values: '_x22 30+30x3 0x36'}
      - {series: 'metasrv_cluster_health{job="metasrv", instance="m1", state="degraded"}', values: '0x4 1x3 0x3 1x3 0x3 stale'}
    promql_expr_test:
      - expr: count by (alertname, severity) (count_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="MetasrvDegraded", severity="info"}', value: 1}]

  # In the cluster metasrv-gone, no member can be scraped. In the cluster metasrv, all else is wrong.
  - name: each alert fires, and says what is wrong
    interval: 30s
    input_series:
      - {series: 'up{job="metasrv-gone", instance="m1"}', values: '0x180'}
      - {series: 'metasrv_is_leader{job="metasrv", instance="m1"}', values: '1x180'}
      - {series: 'metasrv_is_leader{job="metasrv", instance="m2"}', values: '0x180'}
      - {series: 'metasrv_cluster_health{job="metasrv", instance="m1", state="unavailable"}', values: '1x180'}
      - {series: 'metasrv_regions_without_leader{job="metasrv", instance="m1", reason="in_sync_replica_silent"}', values: '3x180'}
      - {series: 'metasrv_regions_without_leader{job="metasrv", instance="m1", reason="maintenance"}', values: '4x180'}
      # Of these 15 regions, 7 are led by silent datanodes.
      - {series: 'metasrv_regions_unserved{job="metasrv", instance="m1"}', values: '15x180'}
      - {series: 'metasrv_regions_read_only{job="metasrv", instance="m1"}', values: '4x180'}
      - {series: 'metasrv_regions_waiting_for_lease{job="metasrv", instance="m1"}', values: '5x180'}
      - {series: 'metasrv_grpc_request_duration_seconds_count{job="metasrv", instance="m1", method="/metasrv.v1.Store/Put", code="OK"}', values: '0+90x180'}
      - {series: 'metasrv_grpc_request_duration_seconds_count{job="metasrv", instance="m1", method="/metasrv.v1.Store/Put", code="Unavailable"}', values: '0+10x180'}
      - {series: 'metasrv_grpc_request_duration_seconds_count{job="metasrv", instance="m1", method="/metasrv.v1.Lock/Lock", code="Unavailable"}', values: '0+500x180'}
      # A member that doesn't lead may refuse everything.
      - {series: 'metasrv_grpc_request_duration_seconds_count{job="metasrv", instance="m2", method="/metasrv.v1.Store/Put", code="Unavailable"}', values: '0+900x180'}
      - {series: 'metasrv_member_silent_seconds{job="metasrv", instance="m1", member="m1"}', values: '0x180'}
      - {series: 'metasrv_member_silent_seconds{job="metasrv", instance="m1", member="m3"}', values: '600x180'}
      - {series: 'metasrv_ready{job="metasrv", instance="m1"}', values: '1x180'}
      - {series: 'metasrv_ready{job="metasrv", instance="m2"}', values: '0x180'}
      # One of these 3 datanodes is drained.
      - {series: 'metasrv_nodes{job="metasrv", instance="m1", role="datanode", state="down"}', values: '3x180'}
      - {series: 'metasrv_datanodes_missing{job="metasrv", instance="m1"}', values: '2x180'}
      - {series: 'metasrv_regions_short_of_replicas{job="metasrv", instance="m1"}', values: '6x180'}
      - {series: 'metasrv_failover_halted{job="metasrv", instance="m1", reason="maintenance"}', values: '1x180'}
      - {series: 'metasrv_leader_terms_total{job="metasrv", instance="m1"}', values: '0+1x180'}
      - {series: 'metasrv_procedure_standstill_seconds{job="metasrv", instance="m1"}', values: '7200x180'}
      - {series: 'metasrv_disk_sync_duration_seconds_bucket{job="metasrv", instance="m2", le="0.512"}', values: '0x180'}
      - {series: 'metasrv_disk_sync_duration_seconds_bucket{job="metasrv", instance="m2", le="1.024"}', values: '0+10x180'}
      - {series: 'metasrv_disk_sync_duration_seconds_bucket{job="metasrv", instance="m2", le="+Inf"}', values: '0+10x180'}
      - {series: 'metasrv_disk_free_bytes{job="metasrv", instance="m2"}', values: '536870912x180'}
      - {series: 'metasrv_audit_failures_total{job="metasrv", instance="m2", to="log"}', values: '0+30x180'}
      - {series: 'metasrv_audit_failures_total{job="metasrv", instance="m2", to="state"}', values: '7x180'}
      # The member m2 led before m1. Its last backup is older than that of m1.
      - {series: 'metasrv_backup_last_success_timestamp_seconds{job="metasrv", instance="m1"}', values: '600x180'}
      - {series: 'metasrv_backup_last_success_timestamp_seconds{job="metasrv", instance="m2"}', values: '0x180'}
      - {series: 'metasrv_backup_interval_seconds{job="metasrv", instance="m1"}', values: '1800x180'}
      - {series: 'metasrv_backup_interval_seconds{job="metasrv", instance="m2"}', values: '1800x180'}
      # A certificate for a month that ends in a day, and one for a day that ends in half a day. The
      # time in this test begins at 0.
      - {series: 'metasrv_certificate_not_before_timestamp_seconds{job="metasrv", instance="m1", port="peer", certificate="member"}', values: '-2500200x180'}
      - {series: 'metasrv_certificate_not_after_timestamp_seconds{job="metasrv", instance="m1", port="peer", certificate="member"}', values: '91800x180'}
      - {series: 'metasrv_certificate_not_before_timestamp_seconds{job="metasrv", instance="m1", port="client", certificate="member"}', values: '-37800x180'}
      - {series: 'metasrv_certificate_not_after_timestamp_seconds{job="metasrv", instance="m1", port="client", certificate="member"}', values: '48600x180'}
    alert_rule_test:
      - alertname: MetasrvNoLeader
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: metasrv-gone}
            exp_annotations:
              summary: There is no metasrv leader.
              description: "No member of metasrv-gone leads. Metadata can't be changed, and no failed datanode is replaced."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvnoleader
      - alertname: MetasrvWritesRefused
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: metasrv}
            exp_annotations:
              summary: The metasrv leader refuses writes.
              description: "The metasrv leader of metasrv refuses writes, because disks are full or the members have different states."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvwritesrefused
      - alertname: MetasrvRegionsWithoutLeader
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: metasrv, reason: in_sync_replica_silent}
            exp_annotations:
              summary: Regions have no leader that can serve them.
              description: "3 regions of metasrv can't be written, and no other datanode can lead them: in_sync_replica_silent."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvregionswithoutleader
      - alertname: MetasrvRegionsUnserved
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: metasrv}
            exp_annotations:
              summary: Regions can't be written, although no failover is due.
              description: "8 regions of metasrv can't be written. Most often, a datanode is back without its disk, or its disk takes no writes."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvregionsunserved
      - alertname: MetasrvRegionsReadOnly
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: metasrv}
            exp_annotations:
              summary: Regions refuse writes, because too few replicas are in sync.
              description: 4 regions of metasrv are below their minimum of in-sync replicas.
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvregionsreadonly
      - alertname: MetasrvRegionsWaitForLease
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: metasrv}
            exp_annotations:
              summary: Regions wait for the end of a long lease.
              description: "5 regions of metasrv may be without a leader until the lease of a datanode ends."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvregionswaitforlease
      - alertname: MetasrvRequestsFail
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv}
            exp_annotations:
              summary: The metasrv leader fails many requests.
              description: "The metasrv leader of metasrv fails 10% of the requests."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvrequestsfail
      - alertname: MetasrvMemberDown
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv, member: m3}
            exp_annotations:
              summary: A member doesn't answer the metasrv leader.
              description: "Member m3 of metasrv has not answered for 10m 0s."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvmemberdown
      - alertname: MetasrvMemberNotReady
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv, instance: m2}
            exp_annotations:
              summary: A member runs, but can't serve clients.
              description: "The member at m2 lags behind, waits, or has a full disk."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvmembernotready
      - alertname: MetasrvDatanodeDown
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv}
            exp_annotations:
              summary: Datanodes send no heartbeats.
              description: "2 datanodes of metasrv are down."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvdatanodedown
      - alertname: MetasrvRegionsShortOfReplicas
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv}
            exp_annotations:
              summary: Regions have too few complete replicas.
              description: "6 regions of metasrv have fewer complete replicas than their tables want."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvregionsshortofreplicas
      - alertname: MetasrvFailoverHalted
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv, reason: maintenance}
            exp_annotations:
              summary: Regions of failed datanodes are not given to other datanodes.
              description: "Failover of metasrv is halted: maintenance."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvfailoverhalted
      - alertname: MetasrvLeaderChanges
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv}
            exp_annotations:
              summary: The metasrv leader changes again and again.
              description: "The metasrv leader of metasrv has changed 30 times within 15 minutes."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvleaderchanges
      - alertname: MetasrvProcedureStandsStill
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv}
            exp_annotations:
              summary: A procedure makes no progress.
              description: "A move, drain or removal of metasrv has made no progress for 2h 0m 0s."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvprocedurestandsstill
      - alertname: MetasrvDiskSlow
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv, instance: m2}
            exp_annotations:
              summary: The disk of a member is slow.
              description: "One of 100 writes to the raft log at m2 takes more than 1.019s."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvdiskslow
      - alertname: MetasrvDiskSpaceLow
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv, instance: m2}
            exp_annotations:
              summary: The disk of a member is almost full.
              description: "The data folder at m2 has 512MiB of free space."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvdiskspacelow
      - alertname: MetasrvBackupOld
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv}
            exp_annotations:
              summary: There is no recent backup.
              description: "The last good backup of metasrv is older than two intervals, or there is none."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvbackupold
      # It is 50 minutes old: less than two intervals.
      - alertname: MetasrvBackupOld
        eval_time: 60m
        exp_alerts: []
      - alertname: MetasrvCertificateEnds
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv, instance: m1, port: peer, certificate: member}
            exp_annotations:
              summary: A certificate ends soon.
              description: "The member certificate for the peer port at m1 ends in 1d 0h 0m 0s."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvcertificateends
      - alertname: MetasrvAuditNotWritten
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv, instance: m2, to: log}
            exp_annotations:
              summary: A member can't write its audited calls.
              description: "Audited calls of m2 don't reach the log. The member keeps the last 10,000 in memory."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvauditnotwritten

  # The datanode that leads two regions is dead. A drained datanode was stopped on purpose.
  - name: an outage has one alert, and a drained datanode has none
    interval: 30s
    input_series:
      - {series: 'up{job="metasrv", instance="m1"}', values: '1x180'}
      - {series: 'metasrv_is_leader{job="metasrv", instance="m1"}', values: '1x180'}
      - {series: 'metasrv_regions_without_leader{job="metasrv", instance="m1", reason="in_sync_replica_silent"}', values: '2x180'}
      - {series: 'metasrv_regions_without_leader{job="metasrv", instance="m1", reason="in_sync_replicas_lost"}', values: '0x180'}
      - {series: 'metasrv_regions_unserved{job="metasrv", instance="m1"}', values: '2x180'}
      - {series: 'metasrv_nodes{job="metasrv", instance="m1", role="datanode", state="down"}', values: '1x180'}
      - {series: 'metasrv_datanodes_missing{job="metasrv", instance="m1"}', values: '0x180'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples: [{labels: '{alertname="MetasrvRegionsWithoutLeader"}', value: 1}]

  # The member m1 leads without --backup-to, so only m2, which led before, has these metrics.
  - name: a metasrv leader without a place for backups
    interval: 30s
    input_series:
      - {series: 'up{job="metasrv", instance="m1"}', values: '1x180'}
      - {series: 'metasrv_is_leader{job="metasrv", instance="m1"}', values: '1x180'}
      - {series: 'metasrv_is_leader{job="metasrv", instance="m2"}', values: '0x180'}
      - {series: 'metasrv_backup_last_success_timestamp_seconds{job="metasrv", instance="m2"}', values: '600x180'}
      - {series: 'metasrv_backup_interval_seconds{job="metasrv", instance="m2"}', values: '1800x180'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples: [{labels: '{alertname="MetasrvBackupOld"}', value: 1}]

  # After 15 minutes, no member leads. Only the metasrv leader has metrics of the whole cluster. For
  # two minutes there is no data, because another member may take over.
  - name: the dashboard shows an outage while there is no metasrv leader
    interval: 30s
    input_series:
      - {series: 'up{job="metasrv", instance="m1"}', values: '1x30 0x30'}
      - {series: 'up{job="metasrv", instance="m2"}', values: '1x60'}
      - {series: 'metasrv_cluster_health{job="metasrv", instance="m1", state="healthy"}', values: '1x30 stale'}
      - {series: 'metasrv_cluster_health{job="metasrv", instance="m1", state="degraded"}', values: '0x30 stale'}
      - {series: 'metasrv_is_leader{job="metasrv", instance="m1"}', values: '1x30 stale'}
      - {series: 'metasrv_is_leader{job="metasrv", instance="m2"}', values: '0x60'}
      # Other clusters of the job stay healthy.
      - {series: 'metasrv_is_leader{job="metasrv", cluster="b", instance="m1"}', values: '1x60'}
      - {series: 'metasrv_is_leader{job="metasrv", namespace="c", instance="m1"}', values: '1x60'}
    promql_expr_test:
      - expr: &health 2 * max(metasrv_cluster_health{job="metasrv", cluster="", namespace="", state="healthy"}) + max(metasrv_cluster_health{job="metasrv", cluster="", namespace="", state="degraded"}) / (1 + (max(metasrv_cluster_outage{job="metasrv", cluster="", namespace=""}) or vector(0))) or (0 * max(up{job="metasrv", cluster="", namespace=""}) unless max(max_over_time(metasrv_is_leader{job="metasrv", cluster="", namespace=""}[2m])) == 1)
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 2}]
      - expr: *health
        eval_time: 16m
        exp_samples: []
      - expr: *health
        eval_time: 20m
        exp_samples: [{labels: '{}', value: 0}]

  # At first, the metasrv leader runs a release without the metric of the outage.
  - name: the dashboard tells an outage of tables from a degraded cluster
    interval: 1m
    input_series:
      - {series: 'metasrv_cluster_health{job="metasrv", instance="m1", state="healthy"}', values: '0x2'}
      - {series: 'metasrv_cluster_health{job="metasrv", instance="m1", state="degraded"}', values: '1x2'}
      - {series: 'metasrv_cluster_outage{job="metasrv", instance="m1"}', values: '_ 1 0'}
      - {series: 'metasrv_cluster_outage{job="metasrv", cluster="b", instance="m1"}', values: '1x2'}
    promql_expr_test:
      - {expr: *health, eval_time: 0m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *health, eval_time: 1m, exp_samples: [{labels: '{}', value: 0.5}]}
      - {expr: *health, eval_time: 2m, exp_samples: [{labels: '{}', value: 1}]}

  - name: the dashboard follows an upgrade from a release without the metric of the build
    interval: 1m
    input_series:
      - {series: 'metasrv_is_leader{job="metasrv", instance="m1"}', values: '1x10'}
      - {series: 'metasrv_is_leader{job="metasrv", instance="m2"}', values: '0x10'}
      - {series: 'metasrv_build_info{job="metasrv", instance="m1", version="v2"}', values: '_x5 1x5'}
      - {series: 'metasrv_build_info{job="metasrv", instance="m2", version="v2"}', values: '1x10'}
    promql_expr_test:
      - expr: &versions count by (version) (metasrv_build_info{job="metasrv", cluster="", namespace=""} or on (instance) label_replace(metasrv_is_leader{job="metasrv", cluster="", namespace=""}, "version", "earlier release", "", ""))
        eval_time: 2m
        exp_samples: [{labels: '{version="v2"}', value: 1}, {labels: '{version="earlier release"}', value: 1}]
      - expr: *versions
        eval_time: 8m
        exp_samples: [{labels: '{version="v2"}', value: 2}]

  # m1 has enough memory, m2 too little for the state, and m3 too little for its other data.
  - name: a growing state warns before it is refused
    interval: 1m
    input_series:
      - {series: 'metasrv_state_bytes{job="metasrv", instance="m1"}', values: '85x20 100x20'}
      - {series: 'metasrv_state_bytes{job="metasrv", instance="m2"}', values: '85x20 100x20'}
      - {series: 'metasrv_state_quota_bytes{job="metasrv", instance="m1"}', values: '100x30 0x10'}
      - {series: 'metasrv_memory_limit_bytes{job="metasrv", instance="m1"}', values: '1000x40'}
      - {series: 'metasrv_memory_limit_bytes{job="metasrv", instance="m2"}', values: '240x40'}
      - {series: 'metasrv_memory_limit_bytes{job="metasrv", instance="m3"}', values: '1000x40'}
      - {series: 'metasrv_memory_live_bytes{job="metasrv", instance="m3"}', values: '800x20 500x20'}
      - {series: 'metasrv_cluster_problem{job="metasrv", instance="m1", kind="state_too_large", member="m2"}', values: '_x21 1x20'}
      - {series: 'metasrv_cluster_problem{job="metasrv", instance="m1", kind="quota_exceeded"}', values: '_x21 1x9 stale'}
    promql_expr_test:
      - expr: &memory count by (alertname, instance, kind, severity) (ALERTS{alertstate="firing", job="metasrv"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="MetasrvMemoryLow", instance="m2", severity="warning"}', value: 1}
          - {labels: '{alertname="MetasrvMemoryLow", instance="m3", severity="warning"}', value: 1}
          - {labels: '{alertname="MetasrvQuotaNearlyFull", severity="warning"}', value: 1}
      - expr: count by (kind) (ALERTS{alertstate="firing", job="metasrv", severity="critical"})
        eval_time: 25m
        exp_samples: [{labels: '{kind="state_too_large"}', value: 1}, {labels: '{kind="quota_exceeded"}', value: 1}]
      - expr: *memory
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="MetasrvMemoryLow", instance="m2", severity="warning"}', value: 1}
          - {labels: '{alertname="MetasrvProblem", kind="state_too_large", severity="critical"}', value: 1}

  # The problems begin after 5 minutes. The wrong address is seen only once.
  - name: problems are named by kind within a minute
    interval: 30s
    input_series:
      - {series: 'metasrv_cluster_problem{job="metasrv", instance="m1", kind="lost_entries", member="m2"}', values: '_x10 1x10 stale'}
      - {series: 'metasrv_cluster_problem{job="metasrv", instance="m1", kind="copied_member", member="m1"}', values: '_x10 1x10 stale'}
      - {series: 'metasrv_cluster_problem{job="metasrv", instance="m1", kind="slow_disk", member="m3"}', values: '_x10 1x10 stale'}
      - {series: 'metasrv_cluster_problem{job="metasrv", instance="m1", kind="loopback_address"}', values: '_x10 1x10 stale'}
      - {series: 'metasrv_cluster_problem{job="metasrv", instance="m1", kind="wrong_address", member="m3"}', values: '_x10 1 stale'}
      - {series: 'metasrv_cluster_problem{job="metasrv", instance="m1", kind="promotion_due", member="m4"}', values: '_x10 1x10 stale'}
    alert_rule_test:
      - {alertname: MetasrvProblem, eval_time: 5m, exp_alerts: []}
      - alertname: MetasrvProblem
        eval_time: 5m30s
        exp_alerts:
          - exp_labels: {severity: critical, job: metasrv, kind: lost_entries, member: m2}
            exp_annotations:
              summary: A member or an address has a problem.
              description: "metasrv has the problem lost_entries at member m2. metactl status names the next command."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvproblem
          - exp_labels: {severity: critical, job: metasrv, kind: copied_member, member: m1}
            exp_annotations:
              summary: A member or an address has a problem.
              description: "metasrv has the problem copied_member at member m1. metactl status names the next command."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvproblem
          - exp_labels: {severity: warning, job: metasrv, kind: slow_disk, member: m3}
            exp_annotations:
              summary: A member or an address has a problem.
              description: "metasrv has the problem slow_disk at member m3. metactl status names the next command."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvproblem
          - exp_labels: {severity: warning, job: metasrv, kind: loopback_address}
            exp_annotations:
              summary: A member or an address has a problem.
              description: "metasrv has the problem loopback_address. metactl status names the next command."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvproblem
      - {alertname: MetasrvProblem, eval_time: 11m, exp_alerts: []}

  # The member m4 is promoted after 20 minutes, and m5 never.
  - name: a promotion alerts only if it lasts
    interval: 30s
    input_series:
      - {series: 'metasrv_cluster_problem{job="metasrv", instance="m1", kind="promotion_due", member="m4"}', values: '1x40 stale'}
      - {series: 'metasrv_cluster_problem{job="metasrv", instance="m1", kind="promotion_due", member="m5"}', values: '1x80'}
    alert_rule_test:
      - {alertname: MetasrvPromotionDue, eval_time: 19m, exp_alerts: []}
      - alertname: MetasrvPromotionDue
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv, member: m5}
            exp_annotations:
              summary: A new member is not promoted.
              description: "Member m5 of metasrv was added with --promote, and still doesn't vote."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvpromotiondue

  # The cluster is degraded for a moment after 1 minute, and from minute 5 to minute 10.
  - name: a degraded cluster alerts within a minute
    interval: 30s
    input_series:
      - {series: 'metasrv_cluster_health{job="metasrv", instance="m1", state="degraded"}', values: '0 0 1 1 0x5 1x10 0x10'}
    alert_rule_test:
      - {alertname: MetasrvDegraded, eval_time: 1m30s, exp_alerts: []}
      - {alertname: MetasrvDegraded, eval_time: 2m, exp_alerts: []}
      - alertname: MetasrvDegraded
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: info, job: metasrv}
            exp_annotations:
              summary: The cluster is degraded.
              description: "metasrv takes writes, but something is broken or short of replicas. metactl status names it."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvdegraded
      - {alertname: MetasrvDegraded, eval_time: 11m, exp_alerts: []}

  # After 30 minutes, m2 leads, and finds the risks a minute later. The notice of metasrv-b ends early.
  - name: notices alert if they last, also across a change of the metasrv leader
    interval: 30s
    input_series:
      - {series: 'metasrv_cluster_notices{job="metasrv", instance="m1"}', values: '2x60 stale'}
      - {series: 'metasrv_cluster_notices{job="metasrv", instance="m2"}', values: '_x61 0 0 2x70 0x20'}
      - {series: 'metasrv_cluster_notices{job="metasrv-b", instance="m1"}', values: '1x100 0x60'}
    alert_rule_test:
      - {alertname: MetasrvNoticesLast, eval_time: 59m, exp_alerts: []}
      - alertname: MetasrvNoticesLast
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv}
            exp_annotations:
              summary: The status has had notices for an hour.
              description: "metactl status shows 2 notices for metasrv."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvnoticeslast
      - {alertname: MetasrvNoticesLast, eval_time: 70m, exp_alerts: []}

  # The metasrv leader fails after 5 minutes, and no member takes over.
  - name: a missing metasrv leader alerts within a minute
    interval: 30s
    input_series:
      - {series: 'up{job="metasrv", instance="m1"}', values: '1x9 0x10'}
      - {series: 'metasrv_is_leader{job="metasrv", instance="m1"}', values: '1x9 stale'}
    alert_rule_test:
      - {alertname: MetasrvNoLeader, eval_time: 5m, exp_alerts: []}
      - alertname: MetasrvNoLeader
        eval_time: 5m30s
        exp_alerts:
          - exp_labels: {severity: critical, job: metasrv}
            exp_annotations:
              summary: There is no metasrv leader.
              description: "No member of metasrv leads. Metadata can't be changed, and no failed datanode is replaced."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvnoleader
      - {alertname: MetasrvNotScraped, eval_time: 9m, exp_alerts: []}

  # Prometheus scrapes only other programs.
  - name: no member was ever scraped
    interval: 30s
    input_series:
      - {series: 'up{job="node", instance="n1"}', values: '1x20'}
    alert_rule_test:
      - {alertname: MetasrvNotScraped, eval_time: 1m, exp_alerts: []}
      - alertname: MetasrvNotScraped
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Prometheus scrapes no member.
              description: "Prometheus has no targets for metasrv. The members may be gone, and no other alert can fire."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvnotscraped

  # After 5 minutes, metasrv-b loses its target, and metasrv gets another one. It loses that after 15 minutes.
  - name: jobs lose their targets
    interval: 30s
    input_series:
      - {series: 'up{job="metasrv", instance="m1"}', values: '1x9 stale'}
      - {series: 'up{job="metasrv", instance="m2"}', values: '_x11 1x18 stale'}
      - {series: 'up{job="metasrv-b", instance="m1"}', values: '1x9 stale'}
    alert_rule_test:
      - {alertname: MetasrvNotScraped, eval_time: 6m, exp_alerts: []}
      - alertname: MetasrvNotScraped
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: metasrv-b}
            exp_annotations:
              summary: Prometheus scrapes no member.
              description: "Prometheus has no targets for metasrv-b. The members may be gone, and no other alert can fire."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvnotscraped
      - alertname: MetasrvNotScraped
        eval_time: 2h
        exp_alerts:
          - exp_labels: {severity: critical, job: metasrv-b}
            exp_annotations:
              summary: Prometheus scrapes no member.
              description: "Prometheus has no targets for metasrv-b. The members may be gone, and no other alert can fire."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvnotscraped
          - exp_labels: {severity: critical, job: metasrv}
            exp_annotations:
              summary: Prometheus scrapes no member.
              description: "Prometheus has no targets for metasrv. The members may be gone, and no other alert can fire."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvnotscraped

  # The metasrv leader changes after 4 minutes. After 10 minutes, a person sets the mode.
  - name: a policy was set back
    interval: 30s
    input_series:
      - {series: 'metasrv_scheduler_policy_set_back{job="metasrv", instance="m1", policy="capacity"}', values: '0x1 1x5 stale'}
      - {series: 'metasrv_scheduler_policy_set_back{job="metasrv", instance="m2", policy="capacity"}', values: '_x8 1x11 0x9'}
      - {series: 'metasrv_scheduler_policy_set_back{job="metasrv", instance="m2", policy="balance"}', values: '_x8 0x21'}
    alert_rule_test:
      - {alertname: MetasrvPolicySetBack, eval_time: 5m, exp_alerts: []}
      - alertname: MetasrvPolicySetBack
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv, policy: capacity}
            exp_annotations:
              summary: A policy of the scheduler only advises.
              description: "metasrv has set the policy capacity of metasrv back to advise."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvpolicysetback
      - {alertname: MetasrvPolicySetBack, eval_time: 11m, exp_alerts: []}

  - name: a placement rule is violated
    interval: 1m
    input_series:
      - {series: 'metasrv_placement_rule_violations{job="metasrv", instance="m1", rule="eu"}', values: '3x35 0x9'}
    alert_rule_test:
      - {alertname: MetasrvRuleViolated, eval_time: 29m, exp_alerts: []}
      - alertname: MetasrvRuleViolated
        eval_time: 32m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv, rule: eu}
            exp_annotations:
              summary: Regions violate a placement rule.
              description: "Regions of metasrv violate the placement rule eu."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvruleviolated
      - {alertname: MetasrvRuleViolated, eval_time: 38m, exp_alerts: []}

  - name: a switch of the security settings has no alert, but a lasting difference has one
    interval: 1m
    input_series:
      - {series: 'metasrv_security_setting_differs{job="metasrv", instance="m1", setting="auth"}', values: '1x60'}
      - {series: 'metasrv_security_setting_differs{job="metasrv", instance="m1", setting="cert-file"}', values: '0x20 1x20 0x18'}
      - {series: 'metasrv_caller_credentials_expiring{job="metasrv", instance="m1", kind="token"}', values: '3x60'}
      - {series: 'metasrv_caller_credentials_expiring{job="metasrv", instance="m1", kind="ca"}', values: '0x60'}
    alert_rule_test:
      - alertname: MetasrvSecuritySettingsDiffer
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: critical, job: metasrv, setting: auth}
            exp_annotations:
              summary: The members have different security settings.
              description: "The members of metasrv differ in --auth, and callers can choose the weakest member."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvsecuritysettingsdiffer
      - alertname: MetasrvCallerCredentialExpires
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: metasrv, kind: token}
            exp_annotations:
              summary: The credentials of callers expire soon.
              description: "A token on which callers of metasrv depend expires soon, or has expired. metactl status names it."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvcallercredentialexpires

  - name: a rollout that waits has an alert, but a long drain has none
    interval: 1m
    input_series:
      - {series: 'metasrv_controller_waiting_seconds{job="chart-controller", instance="db", set="datanodes"}', values: '0+60x30 0x9'}
      - {series: 'metasrv_controller_pods{job="chart-controller", instance="db", set="datanodes", state="outdated"}', values: '2x30 0x9'}
      - {series: 'metasrv_controller_waiting_seconds{job="chart-controller", instance="drains", set="datanodes"}', values: '0+60x40'}
      - {series: 'metasrv_controller_pods{job="chart-controller", instance="drains", set="datanodes", state="outdated"}', values: '0x40'}
    alert_rule_test:
      - {alertname: MetasrvRolloutWaits, eval_time: 15m, exp_alerts: []}
      - alertname: MetasrvRolloutWaits
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: chart-controller, instance: db, set: datanodes}
            exp_annotations:
              summary: A rollout has stopped.
              description: "The rollout of the datanodes of db has waited for 20m 0s."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvrolloutwaits
      - {alertname: MetasrvRolloutWaits, eval_time: 33m, exp_alerts: []}

  - name: a controller that is gone has an alert
    interval: 1m
    input_series:
      - {series: 'metasrv_controller_build_info{job="chart-controller", instance="db"}', values: '1x10 stale'}
      - {series: 'metasrv_controller_last_round_timestamp_seconds{job="chart-controller", instance="db"}', values: '0+60x10 stale'}
      - {series: 'metasrv_controller_build_info{job="chart-controller", instance="works"}', values: '1x40'}
      - {series: 'metasrv_controller_last_round_timestamp_seconds{job="chart-controller", instance="works"}', values: '0+60x40'}
    alert_rule_test:
      - {alertname: MetasrvControllerDown, eval_time: 20m, exp_alerts: []}
      - alertname: MetasrvControllerDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, instance: db}
            exp_annotations:
              summary: The controller does no work.
              description: "The controller of db completes no rounds, so nothing restarts, scales or releases its pods."
              runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvcontrollerdown
