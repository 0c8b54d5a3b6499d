# Prometheus alert rules for Quorate, Go etcd and mixed clusters. If you already have etcd's rules, keep them.
# Names and most expressions come from the etcd 3.5 mixin (contrib/mixin), with its defaults: label `instance`, 30 s scrape interval.
# Each runbook_url is relative to the repository or release archive. Prefix it with the URL of your copy.
# Rules about a whole cluster aggregate over the labels that identify a member, including those of Kubernetes. If your targets
# have another such label, add it to each `without (instance, ...)`.
groups:
  - name: etcd
    rules:
      - alert: etcdMembersDown
        expr: |
          max without (endpoint) (
            sum without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (up{job=~".*etcd.*"} == bool 0)
          or
            count without (To) (
              sum without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (rate(etcd_network_peer_sent_failures_total{job=~".*etcd.*"}[120s])) > 0.01
            )
          )
          > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: etcd members are down.
          description: 'Cluster "{{ $labels.job }}": {{ $value }} members are down or unreachable from their peers.'
          runbook_url: docs/problems.md#member_down

      - alert: etcdInsufficientMembers
        expr: |
          sum(up{job=~".*etcd.*"} == bool 1) without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) < ((count(up{job=~".*etcd.*"}) without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) + 1) / 2)
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: The etcd cluster has lost quorum.
          description: 'Cluster "{{ $labels.job }}": only {{ $value }} members are up, which is not a majority.'
          runbook_url: docs/etcd/recovery.md#quorum-loss

      - alert: etcdNoLeader
        expr: etcd_server_has_leader{job=~".*etcd.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: An etcd member has no leader.
          description: 'Cluster "{{ $labels.job }}": {{ $labels.instance }} has no leader.'
          runbook_url: docs/problems.md#no_leader

      - alert: etcdHighNumberOfLeaderChanges
        # Each member that has restarted explains one election.
        expr: |
          max without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (increase(etcd_server_leader_changes_seen_total{job=~".*etcd.*"}[15m]))
          -
          sum without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (resets(etcd_server_leader_changes_seen_total{job=~".*etcd.*"}[15m]) > bool 0)
          >= 4
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The etcd leader changes frequently.
          description: 'Cluster "{{ $labels.job }}": {{ $value }} leader changes in 15 minutes. Each member logs the cause.'
          runbook_url: docs/problems.md#frequent-etcd-leader-changes

      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: |
          100 * sum(rate(grpc_server_handled_total{job=~".*etcd.*", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])) without (grpc_type, grpc_code)
            /
          sum(rate(grpc_server_handled_total{job=~".*etcd.*"}[5m])) without (grpc_type, grpc_code)
            > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Over 1% of etcd requests fail.
          description: 'Cluster "{{ $labels.job }}": {{ $value }}% of {{ $labels.grpc_method }} calls fail on {{ $labels.instance }}.'
          runbook_url: docs/problems.md#etcd-requests-fail

      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: |
          100 * sum(rate(grpc_server_handled_total{job=~".*etcd.*", grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])) without (grpc_type, grpc_code)
            /
          sum(rate(grpc_server_handled_total{job=~".*etcd.*"}[5m])) without (grpc_type, grpc_code)
            > 5
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Over 5% of etcd requests fail.
          description: 'Cluster "{{ $labels.job }}": {{ $value }}% of {{ $labels.grpc_method }} calls fail on {{ $labels.instance }}.'
          runbook_url: docs/problems.md#etcd-requests-fail

      - alert: etcdGRPCRequestsSlow
        # The excluded methods wait for another client, hash a password, or process the whole database.
        expr: |
          histogram_quantile(0.99, sum(rate(grpc_server_handling_seconds_bucket{job=~".*etcd.*", grpc_type="unary", grpc_method!~"Lock|Campaign|Authenticate|Compact|Defragment|Hash|HashKV"}[5m])) without(grpc_type))
          > 0.15
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: etcd request latency is high.
          description: 'Cluster "{{ $labels.job }}": p99 latency of {{ $labels.grpc_method }} is {{ $value }} s on {{ $labels.instance }}.'
          runbook_url: docs/problems.md#high-latency

      - alert: etcdMemberCommunicationSlow
        expr: |
          histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~".*etcd.*"}[5m]))
          > 0.15
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: etcd peer latency is high.
          description: 'Cluster "{{ $labels.job }}": p99 round-trip time from {{ $labels.instance }} to {{ $labels.To }} is {{ $value }} s.'
          runbook_url: docs/problems.md#slow_link

      - alert: etcdHighNumberOfFailedProposals
        expr: rate(etcd_server_proposals_failed_total{job=~".*etcd.*"}[15m]) > 5
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: etcd proposals are failing.
          description: 'Cluster "{{ $labels.job }}": {{ $value }} proposals per second fail on {{ $labels.instance }}.'
          runbook_url: docs/problems.md#etcd-requests-fail

      - alert: etcdHighFsyncDurations
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*etcd.*"}[5m]))
          > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: etcd WAL fsync latency is high.
          description: 'Cluster "{{ $labels.job }}": p99 WAL fsync latency is {{ $value }} s on {{ $labels.instance }}.'
          runbook_url: docs/problems.md#slow_disk

      - alert: etcdHighFsyncDurations
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*etcd.*"}[5m]))
          > 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: etcd WAL fsync latency is critical.
          description: 'Cluster "{{ $labels.job }}": p99 WAL fsync latency is {{ $value }} s on {{ $labels.instance }}.'
          runbook_url: docs/problems.md#slow_disk

      - alert: etcdHighCommitDurations
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job=~".*etcd.*"}[5m]))
          > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: etcd data file commits are slow.
          description: 'Cluster "{{ $labels.job }}": p99 commit latency is {{ $value }} s on {{ $labels.instance }}.'
          runbook_url: docs/problems.md#slow_disk

      - alert: etcdBackendQuotaLowSpace
        expr: (etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"} / etcd_server_quota_backend_bytes{job=~".*etcd.*"})*100 > 95
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: An etcd member is near its quota.
          description: 'Cluster "{{ $labels.job }}": {{ $value }}% of the quota is used on {{ $labels.instance }}. Compact, or raise the quota.'
          runbook_url: docs/storage.md#quota

      - alert: etcdExcessiveDatabaseGrowth
        # The size falls at each compaction, and starts at zero on a new member.
        expr: |
          delta(max without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (
            100 * etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"} / etcd_server_quota_backend_bytes{job=~".*etcd.*"}
          )[240m:1m]) > 50
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The etcd database is growing rapidly.
          description: 'Cluster "{{ $labels.job }}": usage grew by {{ $value }}% of the quota in four hours.'
          runbook_url: docs/problems.md#quota_low

      # Only Quorate exports the metrics of the remaining rules.
      - alert: etcdProblem
        # The verdict of `quorate status`: 1 is a notice, 2 a warning, 3 critical. The other notices can be normal.
        expr: |
          max without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (
            quorate_problem{job=~".*etcd.*"} > 1 or quorate_problem{job=~".*etcd.*", kind="storage_repaired"} > 0
          )
        for: 5m
        labels: { severity: '{{ if gt $value 2.0 }}critical{{ else }}warning{{ end }}' }
        annotations:
          summary: The etcd cluster has a problem.
          description: 'Cluster "{{ $labels.job }}": {{ $labels.kind }}. `quorate status` names the members and the cause.'
          runbook_url: docs/problems.md#{{ $labels.kind }}

      - alert: etcdAuditRecordsLost
        expr: |
          increase(quorate_audit_records_dropped_total{job=~".*etcd.*"}[15m]) > 0
          or
          increase(quorate_audit_records_failed_total{job=~".*etcd.*"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: An etcd member has lost audit records.
          description: 'Cluster "{{ $labels.job }}": {{ $labels.instance }} has lost audit records in the last 15 minutes.'
          runbook_url: docs/logs.md#lost-records
