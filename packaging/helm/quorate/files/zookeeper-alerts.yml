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
          runbook_url: docs/zookeeper/troubleshooting.md#a-server-is-down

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
          runbook_url: docs/zookeeper/troubleshooting.md#no-leader

      - alert: ZooKeeperFollowersMissing
        expr: synced_followers{job=~".*zookeeper.*"} < quorum_size{job=~".*zookeeper.*"} - 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: ZooKeeper followers are missing.
          description: 'Ensemble "{{ $labels.job }}": leader {{ $labels.instance }} has only {{ $value }} synced followers.'
          runbook_url: docs/zookeeper/troubleshooting.md#followers-are-missing

      - alert: ZooKeeperManyElections
        expr: increase(election_time_count{job=~".*zookeeper.*"}[15m]) > 3
        labels: { severity: warning }
        annotations:
          summary: ZooKeeper elections are frequent.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} took part in {{ $value }} elections in 15 minutes.'
          runbook_url: docs/zookeeper/troubleshooting.md#frequent-elections

      - alert: ZooKeeperSlowDisk
        expr: rate(fsynctime_sum{job=~".*zookeeper.*"}[5m]) / rate(fsynctime_count{job=~".*zookeeper.*"}[5m]) > 100
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: ZooKeeper fsync latency is high.
          description: 'Ensemble "{{ $labels.job }}": average fsync latency is {{ $value }} ms on {{ $labels.instance }}.'
          runbook_url: docs/zookeeper/troubleshooting.md#high-latency

      - alert: ZooKeeperSlowWrites
        expr: rate(updatelatency_sum{job=~".*zookeeper.*"}[5m]) / rate(updatelatency_count{job=~".*zookeeper.*"}[5m]) > 200
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: ZooKeeper write latency is high.
          description: 'Ensemble "{{ $labels.job }}": average write latency is {{ $value }} ms on {{ $labels.instance }}.'
          runbook_url: docs/zookeeper/troubleshooting.md#high-latency

      - alert: ZooKeeperRequestsWait
        expr: outstanding_requests{job=~".*zookeeper.*"} > 500
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A ZooKeeper server has a request backlog.
          description: 'Ensemble "{{ $labels.job }}": {{ $value }} requests are outstanding on {{ $labels.instance }}.'
          runbook_url: docs/zookeeper/troubleshooting.md#request-backlog

      - alert: ZooKeeperFewFilesLeft
        expr: open_file_descriptor_count{job=~".*zookeeper.*"} / max_file_descriptor_count{job=~".*zookeeper.*"} > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A ZooKeeper server is running out of file descriptors.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors.'
          runbook_url: docs/zookeeper/troubleshooting.md#too-many-open-files

      - alert: ZooKeeperDataDiffers
        expr: increase(digest_mismatches_count{job=~".*zookeeper.*"}[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: A ZooKeeper server's data differs from the leader's.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} reported a digest mismatch.'
          runbook_url: docs/zookeeper/troubleshooting.md#digest-mismatch

      # Only Quorate exports the metrics of the remaining rules.
      - alert: ZooKeeperDiskLow
        expr: quorate_storage_space_level{job=~".*zookeeper.*"} == 1
        labels: { severity: warning }
        annotations:
          summary: A ZooKeeper server is running out of disk space.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} is running out of disk space. Purge old logs, delete other files, or enlarge the disk.'
          runbook_url: docs/zookeeper/troubleshooting.md#the-disk-fills-up

      - alert: ZooKeeperDiskFull
        expr: quorate_storage_space_level{job=~".*zookeeper.*"} > 1
        labels: { severity: critical }
        annotations:
          summary: A ZooKeeper server has a full disk.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} has a full disk. Purge old logs, delete other files, or enlarge the disk.'
          runbook_url: docs/zookeeper/troubleshooting.md#the-disk-fills-up

      - alert: ZooKeeperStorageRepaired
        expr: quorate_storage_recent_repairs{job=~".*zookeeper.*"} > 0
        labels: { severity: warning }
        annotations:
          summary: A ZooKeeper server found corrupt storage in the last 24 hours.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} found corrupt storage in the last 24 hours.'
          runbook_url: docs/zookeeper/monitoring.md#storage-alerts

      - alert: ZooKeeperStorageRepairStuck
        expr: quorate_storage_repairing{job=~".*zookeeper.*"} > 0
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: A ZooKeeper server has not finished a repair in 15 minutes.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} has not finished a repair in 15 minutes.'
          runbook_url: docs/zookeeper/monitoring.md#storage-alerts

      - alert: ZooKeeperScrubFailing
        expr: quorate_scrub_failing{job=~".*zookeeper.*"} > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A ZooKeeper server cannot complete its scrub.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} cannot complete its scrub.'
          runbook_url: docs/zookeeper/monitoring.md#storage-alerts

      - alert: ZooKeeperBackupBehind
        # Some member lags by a minute, and so does every member that has found its writes in the archive.
        expr: |
          min without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (quorate_backup_lag_seconds{job=~".*zookeeper.*"} > 0) > 60
          unless
          min without (instance, pod, node, kubernetes_pod_name, statefulset_kubernetes_io_pod_name, apps_kubernetes_io_pod_index, controller_revision_hash) (quorate_backup_lag_seconds{job=~".*zookeeper.*"} and quorate_backup_newest_write_age_seconds{job=~".*zookeeper.*"} > 0) <= 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Recent writes are missing from the ZooKeeper backup.
          description: 'Ensemble "{{ $labels.job }}": the writes of the last {{ $value }} s cannot be restored.'
          runbook_url: docs/problems.md#backup_behind

      - alert: ZooKeeperBackupFailing
        expr: quorate_backup_failing{job=~".*zookeeper.*"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A ZooKeeper server cannot use the archive of its backup.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} cannot use the archive of its backup.'
          runbook_url: docs/problems.md#backup_failing

      - alert: ZooKeeperCertificateExpiring
        expr: |
          quorate_client_certificate_expiry_timestamp_seconds{job=~".*zookeeper.*"} - time() < 14 * 86400
          or
          quorate_peer_certificate_expiry_timestamp_seconds{job=~".*zookeeper.*"} - time() < 14 * 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A ZooKeeper server has a certificate that expires within 14 days.
          description: 'Ensemble "{{ $labels.job }}": a certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.'
          runbook_url: docs/problems.md#certificate_expiring

      - alert: ZooKeeperAuditRecordsLost
        expr: |
          increase(quorate_audit_records_dropped{job=~".*zookeeper.*"}[15m]) > 0
          or
          increase(quorate_audit_records_failed{job=~".*zookeeper.*"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: A ZooKeeper server has lost audit records.
          description: 'Ensemble "{{ $labels.job }}": {{ $labels.instance }} has lost audit records in the last 15 minutes.'
          runbook_url: docs/zookeeper/audit.md#lost-records
