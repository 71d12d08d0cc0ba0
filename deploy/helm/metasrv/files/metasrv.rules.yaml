# Alerts for Prometheus. docs/alerts.md has a runbook for each of them.
#
# Members are scraped by jobs whose names contain "metasrv". Clusters are told apart by the labels
# cluster, namespace and job, as far as they have them.
groups:
  - name: metasrv.rules
    rules:
      # The share of requests to the metasrv leader that failed because of the cluster. Other members
      # refuse requests that only the metasrv leader may answer, which is no failure. Calls that wait
      # for a lock or an election may end without it, which is none either.
      - record: job:metasrv_grpc_requests_failed:ratio_rate5m
        expr: |
          sum by (cluster, namespace, job) (
            rate(metasrv_grpc_request_duration_seconds_count{method!~".*(Lock|Election)/.*", code=~"Unavailable|ResourceExhausted|DeadlineExceeded|Internal|Unknown|DataLoss"}[5m])
            and on (cluster, namespace, job, instance) metasrv_is_leader == 1
          )
          /
          sum by (cluster, namespace, job) (
            rate(metasrv_grpc_request_duration_seconds_count{method!~".*(Lock|Election)/.*"}[5m])
            and on (cluster, namespace, job, instance) metasrv_is_leader == 1
          )

      # 99 of 100 writes to the raft log are on the disk after this time.
      - record: instance:metasrv_disk_sync_duration_seconds:p99_5m
        expr: histogram_quantile(0.99, rate(metasrv_disk_sync_duration_seconds_bucket[5m]))

  # What users notice.
  - name: metasrv.symptoms
    rules:
      # 1 while there is a metasrv leader, else 0. A member that can't be scraped doesn't lead.
      # In another group, this rule could delay its alert by an interval.
      - record: job:metasrv_leader:max
        expr: max by (cluster, namespace, job) (metasrv_is_leader or 0 * up{job=~".*metasrv.*"})

      - alert: MetasrvNoLeader
        expr: job:metasrv_leader:max == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: There is no metasrv leader.
          description: No member of {{ $labels.job }} leads. Metadata can't be changed, and no failed datanode is replaced.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvnoleader

      # Without targets, no other alert can fire. A job that has lost its targets is remembered for a
      # day. After that, or if it never had any, the alert fires only if no other job has members.
      - alert: MetasrvNotScraped
        expr: |
          (
            group by (cluster, namespace, job) (last_over_time(up{job=~".*metasrv.*"}[1d]))
            unless group by (cluster, namespace, job) (up{job=~".*metasrv.*"})
          )
          or absent_over_time(up{job=~".*metasrv.*"}[1d])
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Prometheus scrapes no member.
          description: Prometheus has no targets for {{ or $labels.job "metasrv" }}. The members may be gone, and no other alert can fire.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvnotscraped

      - alert: MetasrvWritesRefused
        expr: max by (cluster, namespace, job) (metasrv_cluster_health{state="unavailable"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The metasrv leader refuses writes.
          description: The metasrv leader of {{ $labels.job }} refuses writes, because disks are full or the members have different states.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvwritesrefused

      # In maintenance mode, nobody expects other datanodes to take over: see MetasrvFailoverHalted.
      - alert: MetasrvRegionsWithoutLeader
        expr: sum by (cluster, namespace, job, reason) (metasrv_regions_without_leader{reason!="maintenance"}) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Regions have no leader that can serve them.
          description: "{{ $value }} regions of {{ $labels.job }} can't be written, and no other datanode can lead them: {{ $labels.reason }}."
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvregionswithoutleader

      # A datanode may send heartbeats, and still not serve its regions. Failover has nothing to do
      # then. Regions of failed datanodes have the alert above.
      - alert: MetasrvRegionsUnserved
        expr: |
          max by (cluster, namespace, job) (metasrv_regions_unserved)
            - sum by (cluster, namespace, job) (metasrv_regions_without_leader) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Regions can't be written, although no failover is due.
          description: "{{ $value }} regions of {{ $labels.job }} can't be written. Most often, a datanode is back without its disk, or its disk takes no writes."
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvregionsunserved

      - alert: MetasrvRegionsReadOnly
        expr: max by (cluster, namespace, job) (metasrv_regions_read_only) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Regions refuse writes, because too few replicas are in sync.
          description: "{{ $value }} regions of {{ $labels.job }} are below their minimum of in-sync replicas."
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvregionsreadonly

      - alert: MetasrvRegionsWaitForLease
        expr: max by (cluster, namespace, job) (metasrv_regions_waiting_for_lease) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Regions wait for the end of a long lease.
          description: "{{ $value }} regions of {{ $labels.job }} may be without a leader until the lease of a datanode ends."
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvregionswaitforlease

      - alert: MetasrvRequestsFail
        expr: job:metasrv_grpc_requests_failed:ratio_rate5m > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The metasrv leader fails many requests.
          description: The metasrv leader of {{ $labels.job }} fails {{ $value | humanizePercentage }} of the requests.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvrequestsfail

  # What becomes a symptom if nobody acts.
  - name: metasrv.causes
    rules:
      # With lost entries and with a copied member, each further write may have to be given up.
      - alert: MetasrvProblem
        expr: max by (cluster, namespace, job, kind, member) (metasrv_cluster_problem{kind!~"promotion_due|violated_rule"}) == 1
        for: 10s
        labels:
          severity: '{{ if eq $labels.kind "lost_entries" "copied_member" "state_too_large" "quota_exceeded" }}critical{{ else }}warning{{ end }}'
        annotations:
          summary: A member or an address has a problem.
          description: "{{ $labels.job }} has the problem {{ $labels.kind }}{{ with $labels.member }} at member {{ . }}{{ end }}. metactl status names the next command."
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvproblem

      - alert: MetasrvPromotionDue
        expr: max by (cluster, namespace, job, member) (metasrv_cluster_problem{kind="promotion_due"}) == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: A new member is not promoted.
          description: Member {{ $labels.member }} of {{ $labels.job }} was added with --promote, and still doesn't vote.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvpromotiondue

      # This alert covers each problem of the health status, also those whose own alerts wait longer.
      - alert: MetasrvDegraded
        expr: max by (cluster, namespace, job) (metasrv_cluster_health{state="degraded"}) == 1
        for: 45s
        labels:
          severity: info
        annotations:
          summary: The cluster is degraded.
          description: "{{ $labels.job }} takes writes, but something is broken or short of replicas. metactl status names it."
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvdegraded

      # The range bridges a change of the metasrv leader, which needs some time to find the risks.
      - alert: MetasrvNoticesLast
        expr: max by (cluster, namespace, job) (max_over_time(metasrv_cluster_notices[2m])) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The status has had notices for an hour.
          description: metactl status shows {{ $value }} notices for {{ $labels.job }}.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvnoticeslast

      - alert: MetasrvMemberDown
        expr: max by (cluster, namespace, job, member) (metasrv_member_silent_seconds) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A member doesn't answer the metasrv leader.
          description: Member {{ $labels.member }} of {{ $labels.job }} has not answered for {{ $value | humanizeDuration }}.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvmemberdown

      - alert: MetasrvMemberNotReady
        expr: metasrv_ready == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A member runs, but can't serve clients.
          description: The member at {{ $labels.instance }} lags behind, waits, or has a full disk.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvmembernotready

      # Drained datanodes may be stopped, and don't count.
      - alert: MetasrvDatanodeDown
        expr: max by (cluster, namespace, job) (metasrv_datanodes_missing) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Datanodes send no heartbeats.
          description: "{{ $value }} datanodes of {{ $labels.job }} are down."
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvdatanodedown

      # Missing replicas are rebuilt after 10 minutes.
      - alert: MetasrvRegionsShortOfReplicas
        expr: max by (cluster, namespace, job) (metasrv_regions_short_of_replicas) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: Regions have too few complete replicas.
          description: "{{ $value }} regions of {{ $labels.job }} have fewer complete replicas than their tables want."
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvregionsshortofreplicas

      - alert: MetasrvFailoverHalted
        expr: max by (cluster, namespace, job, reason) (metasrv_failover_halted) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: Regions of failed datanodes are not given to other datanodes.
          description: "Failover of {{ $labels.job }} is halted: {{ $labels.reason }}."
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvfailoverhalted

      # A rolling restart changes the leader once or twice.
      - alert: MetasrvLeaderChanges
        expr: sum by (cluster, namespace, job) (increase(metasrv_leader_terms_total[15m])) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The metasrv leader changes again and again.
          description: The metasrv leader of {{ $labels.job }} has changed {{ $value | humanize }} times within 15 minutes.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvleaderchanges

      - alert: MetasrvProcedureStandsStill
        expr: max by (cluster, namespace, job) (metasrv_procedure_standstill_seconds) > 1800
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A procedure makes no progress.
          description: A move, drain or removal of {{ $labels.job }} has made no progress for {{ $value | humanizeDuration }}.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvprocedurestandsstill

      - alert: MetasrvRuleViolated
        expr: max by (cluster, namespace, job, rule) (metasrv_placement_rule_violations) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: Regions violate a placement rule.
          description: Regions of {{ $labels.job }} violate the placement rule {{ $labels.rule }}.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvruleviolated

      - alert: MetasrvPolicySetBack
        expr: max by (cluster, namespace, job, policy) (metasrv_scheduler_policy_set_back) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A policy of the scheduler only advises.
          description: metasrv has set the policy {{ $labels.policy }} of {{ $labels.job }} back to advise.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvpolicysetback

      - alert: MetasrvDiskSlow
        expr: instance:metasrv_disk_sync_duration_seconds:p99_5m > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The disk of a member is slow.
          description: One of 100 writes to the raft log at {{ $labels.instance }} takes more than {{ $value | humanizeDuration }}.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvdiskslow

      # Below 256 MiB (--min-free-disk), writes are refused.
      - alert: MetasrvDiskSpaceLow
        expr: metasrv_disk_free_bytes < 1024 * 1024 * 1024
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The disk of a member is almost full.
          description: The data folder at {{ $labels.instance }} has {{ $value | humanize1024 }}B of free space.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvdiskspacelow

      # From 40 %, the state is a critical MetasrvProblem.
      - alert: MetasrvMemoryLow
        expr: metasrv_state_bytes / metasrv_memory_limit_bytes >= 0.3 or metasrv_memory_live_bytes / metasrv_memory_limit_bytes >= 0.75
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A member will soon have too little memory.
          description: The state or the heap of the member at {{ $labels.instance }} is near what its memory limit allows.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvmemorylow

      - alert: MetasrvQuotaNearlyFull
        expr: max by (cluster, namespace, job) (metasrv_state_bytes / (metasrv_state_quota_bytes > 0)) >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The state is near its quota.
          description: "{{ $labels.job }} uses {{ $value | humanizePercentage }} of its state quota. At the quota, new keys and tables are refused."
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvquotanearlyfull

      # The metric is 0 if there was never a good backup. Members without --backup-to don't have it.
      # So the latest value of all members counts, also if the metasrv leader has none.
      - alert: MetasrvBackupOld
        expr: |
          time() - max by (cluster, namespace, job) (metasrv_backup_last_success_timestamp_seconds)
            > 2 * max by (cluster, namespace, job) (metasrv_backup_interval_seconds)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: There is no recent backup.
          description: The last good backup of {{ $labels.job }} is older than two intervals, or there is none.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvbackupold

      # Certificates that live for hours or days are renewed late. So a fifth of their life counts.
      - alert: MetasrvCertificateEnds
        expr: |
          metasrv_certificate_not_after_timestamp_seconds - time() < 14 * 24 * 3600
          and
          metasrv_certificate_not_after_timestamp_seconds - time()
            < 0.2 * (metasrv_certificate_not_after_timestamp_seconds - metasrv_certificate_not_before_timestamp_seconds)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: A certificate ends soon.
          description: The {{ $labels.certificate }} certificate for the {{ $labels.port }} port at {{ $labels.instance }} ends in {{ $value | humanizeDuration }}.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvcertificateends

      - alert: MetasrvCallerCredentialExpires
        expr: max by (cluster, namespace, job, kind) (metasrv_caller_credentials_expiring) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The credentials of callers expire soon.
          description: A {{ $labels.kind }} on which callers of {{ $labels.job }} depend expires soon, or has expired. metactl status names it.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvcallercredentialexpires

      # A switch member by member takes some minutes. A change of the leader must not restart the wait.
      - alert: MetasrvSecuritySettingsDiffer
        expr: max by (cluster, namespace, job, setting) (max_over_time(metasrv_security_setting_differs[2m])) == 1
        for: 30m
        labels:
          severity: '{{ if eq $labels.setting "auth" }}critical{{ else }}warning{{ end }}'
        annotations:
          summary: The members have different security settings.
          description: The members of {{ $labels.job }} differ in --{{ $labels.setting }}, and callers can choose the weakest member.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvsecuritysettingsdiffer

      - alert: MetasrvAuditNotWritten
        expr: increase(metasrv_audit_failures_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A member can't write its audited calls.
          description: Audited calls of {{ $labels.instance }} don't reach the {{ $labels.to }}. The member keeps the last 10,000 in memory.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvauditnotwritten

      # The controller of the Helm chart. Its instance is the name of the release.
      - alert: MetasrvRolloutWaits
        expr: |
          metasrv_controller_waiting_seconds > 900
          and ignoring (state) metasrv_controller_pods{state="outdated"} > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: A rollout has stopped.
          description: The rollout of the {{ $labels.set }} of {{ $labels.instance }} has waited for {{ $value | humanizeDuration }}.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvrolloutwaits

      # A controller whose pod can't start has no target, so it is remembered for a day.
      - alert: MetasrvControllerDown
        expr: |
          group by (cluster, namespace, instance) (last_over_time(metasrv_controller_build_info[1d]))
          unless group by (cluster, namespace, instance) (time() - metasrv_controller_last_round_timestamp_seconds < 600)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The controller does no work.
          description: The controller of {{ $labels.instance }} completes no rounds, so nothing restarts, scales or releases its pods.
          runbook_url: https://github.com/metasrv/metasrv/blob/main/docs/alerts.md#metasrvcontrollerdown
