# Prometheus alert rules for Quorate, Java ZooKeeper and mixed ensembles.
# Each runbook_url is relative to the repository or release archive. Prefix it with the URL of your copy.
# Rules about a whole cluster aggregate over the labels that identify a member, including those of Kubernetes. If your targets
# have another such label, add it to each `without (instance, ...)`.
groups:
  - name: zookeeper
    rules:
      - alert: ZooKeeperServerDown
        expr: up{job=~".*zookeeper.*"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A ZooKeeper server is down.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} is unreachable.'
          runbook_url: docs/problems.md#member_down

      - alert: ZooKeeperNoLeader
        # A standalone server has no leader, and never looks for one. A pod without an address is no target, so `up` may count only one.
        expr: |
          (
            count without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (up{job=~".*zookeeper.*"}) > 1
          or
            count without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (looking_count{job=~".*zookeeper.*"} > 0)
          )
          unless
          count without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (leader_uptime{job=~".*zookeeper.*"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The ZooKeeper ensemble has no leader.
          description: 'Ensemble "{{ $labels.job }}": no server is the leader.'
          runbook_url: docs/problems.md#no_leader

      - alert: ZooKeeperFollowersMissing
        expr: synced_followers{job=~".*zookeeper.*"} < quorum_size{job=~".*zookeeper.*"} - 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: ZooKeeper followers are missing.
          description: 'Ensemble "{{ $labels.job }}": leader {{ $labels.instance }} has only {{ $value }} synced followers.'
          runbook_url: docs/problems.md#member_isolated

      - alert: ZooKeeperManyElections
        # Each member that has restarted explains one election.
        expr: |
          max without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (increase(election_time_count{job=~".*zookeeper.*"}[15m]))
          -
          sum without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (resets(election_time_count{job=~".*zookeeper.*"}[15m]) > bool 0)
          > 3
        labels: { severity: warning }
        annotations:
          summary: ZooKeeper elections are frequent.
          description: 'Ensemble "{{ $labels.job }}": {{ $value }} elections in 15 minutes.'
          runbook_url: docs/problems.md#frequent-zookeeper-elections

      - alert: ZooKeeperSlowDisk
        expr: rate(fsynctime_sum{job=~".*zookeeper.*"}[5m]) / rate(fsynctime_count{job=~".*zookeeper.*"}[5m]) > 100
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: ZooKeeper fsync latency is high.
          description: 'Ensemble "{{ $labels.job }}": average fsync latency is {{ $value }} ms on {{ $labels.instance }}.'
          runbook_url: docs/problems.md#high-latency

      - alert: ZooKeeperSlowWrites
        expr: rate(updatelatency_sum{job=~".*zookeeper.*"}[5m]) / rate(updatelatency_count{job=~".*zookeeper.*"}[5m]) > 200
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: ZooKeeper write latency is high.
          description: 'Ensemble "{{ $labels.job }}": average write latency is {{ $value }} ms on {{ $labels.instance }}.'
          runbook_url: docs/problems.md#high-latency

      - alert: ZooKeeperRequestsWait
        expr: outstanding_requests{job=~".*zookeeper.*"} > 500
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A ZooKeeper server has a request backlog.
          description: 'Ensemble "{{ $labels.job }}": {{ $value }} requests are outstanding on {{ $labels.instance }}.'
          runbook_url: docs/problems.md#high-latency

      - alert: ZooKeeperFewFilesLeft
        expr: open_file_descriptor_count{job=~".*zookeeper.*"} / max_file_descriptor_count{job=~".*zookeeper.*"} > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A ZooKeeper server is running out of file descriptors.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors.'
          runbook_url: docs/problems.md#connection_limit

      - alert: ZooKeeperDataDiffers
        expr: increase(digest_mismatches_count{job=~".*zookeeper.*"}[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: A ZooKeeper server's data differs from the leader's.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} reported a digest mismatch.'
          runbook_url: docs/problems.md#corruption

      # Only Quorate exports the metrics of the remaining rules.
      - alert: ZooKeeperProblem
        # The verdict of `quorate zk status`: 1 is a notice, 2 a warning, 3 critical. The other notices can be normal.
        expr: |
          max without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (
            quorate_problem{job=~".*zookeeper.*"} > 1 or quorate_problem{job=~".*zookeeper.*", kind="storage_repaired"} > 0
          )
        for: 5m
        labels: { severity: '{{ if gt $value 2.0 }}critical{{ else }}warning{{ end }}' }
        annotations:
          summary: The ZooKeeper ensemble has a problem.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.kind }}. `quorate zk status` names the members and the cause.'
          runbook_url: docs/problems.md#{{ $labels.kind }}

      - alert: ZooKeeperAuditRecordsLost
        expr: |
          increase(quorate_audit_records_dropped{job=~".*zookeeper.*"}[15m]) > 0
          or
          increase(quorate_audit_records_failed{job=~".*zookeeper.*"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: A ZooKeeper server has lost audit records.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} has lost audit records in the last 15 minutes.'
          runbook_url: docs/logs.md#lost-records
