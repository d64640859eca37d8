# For `promtool test rules`: each alert is silent just before its threshold, and fires after it.
rule_files: [alerts.yml]

tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="kvfs"}', values: 1 0x30}
    alert_rule_test:
      - {alertname: KvfsTargetDown, eval_time: 2m, exp_alerts: []}
      - alertname: KvfsTargetDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: warning}
            exp_annotations:
              summary: A kvfs process cannot be scraped. Check that it runs, and read its log.

  - interval: 1m
    input_series:
      - {series: 'kvfs_peer_up{job="kvfs", node="node-2"}', values: 1 0x30}
    alert_rule_test:
      - {alertname: KvfsNodeUnreachable, eval_time: 2m, exp_alerts: []}
      - alertname: KvfsNodeUnreachable
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: kvfs, node: node-2, severity: warning}
            exp_annotations:
              summary: A node is down or unreachable. Run kvctl status before stopping another.

  - interval: 1m
    input_series:
      - {series: 'kvfs_quorum_failures_total{job="kvfs"}', values: 7x5 8x30}
    alert_rule_test:
      - {alertname: KvfsQuorumFailures, eval_time: 5m, exp_alerts: []}
      - alertname: KvfsQuorumFailures
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: critical}
            exp_annotations:
              summary: Operations fail for lack of a quorum. kvctl status names the missing nodes.

  - interval: 1m
    input_series:
      - {series: 'kvfs_store_healthy{job="kvfs"}', values: 1 0x30}
    alert_rule_test:
      - {alertname: KvfsStoreFailing, eval_time: 1m, exp_alerts: []}
      - alertname: KvfsStoreFailing
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: critical}
            exp_annotations:
              summary: A node cannot write to its store. Its /health gives the reason.

  - interval: 1m
    input_series:
      - {series: 'kvfs_store_disk_free_bytes{job="kvfs"}', values: 50x40}
      - {series: 'kvfs_store_disk_room_bytes{job="kvfs"}', values: 11x10 9x30}
      - {series: 'kvfs_store_disk_total_bytes{job="kvfs"}', values: 100x40}
    alert_rule_test:
      - {alertname: KvfsDiskLow, eval_time: 15m, exp_alerts: []}
      - alertname: KvfsDiskLow
        eval_time: 17m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: warning}
            exp_annotations:
              summary: Less than 10% of a node's disk is left for new data. Delete data or add space.

  - interval: 1m
    input_series:
      - {series: 'kvfs_recovering{job="kvfs"}', values: 1x40}
      - {series: 'kvfs_recovery_done_keys{job="kvfs"}', values: 0+5x20 100x20}
    alert_rule_test:
      - {alertname: KvfsRecoveryStalled, eval_time: 30m, exp_alerts: []}
      - alertname: KvfsRecoveryStalled
        eval_time: 36m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: warning}
            exp_annotations:
              summary: A node neither votes nor makes progress. Its /health says what it waits for.

  - interval: 1m
    input_series:
      - {series: 'kvfs_repair_behind_keys{job="kvfs"}', values: 0 3x40}
    alert_rule_test:
      - {alertname: KvfsRepairBacklog, eval_time: 30m, exp_alerts: []}
      - alertname: KvfsRepairBacklog
        eval_time: 32m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: warning}
            exp_annotations:
              summary: Stale copies have been queued for 30 minutes. Look for a full or slow disk.

  - interval: 1m
    input_series:
      - {series: 'kvfs_damaged_keys{job="kvfs"}', values: 0 1x30}
    alert_rule_test:
      - {alertname: KvfsDamagedKeys, eval_time: 10m, exp_alerts: []}
      - alertname: KvfsDamagedKeys
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: critical}
            exp_annotations:
              summary: Damaged keys are not being repaired. Check the node's disk and the other replicas.

  - interval: 1m
    input_series:
      - {series: 'kvfs_certificate_expiry_timestamp_seconds{job="kvfs"}', values: 2592600x30}
    alert_rule_test:
      - {alertname: KvfsCertificateExpiring, eval_time: 9m, exp_alerts: []}
      - alertname: KvfsCertificateExpiring
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: warning}
            exp_annotations:
              summary: A certificate expires within 30 days. Renew it with kvctl cert.

  - interval: 1m
    input_series:
      - {series: 'kvfs_exposed{job="kvfs"}', values: 0 1x30}
    alert_rule_test:
      - {alertname: KvfsExposed, eval_time: 5m, exp_alerts: []}
      - alertname: KvfsExposed
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: warning}
            exp_annotations:
              summary: A process listens beyond loopback without authentication. See docs/operations/security.md.

  - interval: 1m
    input_series:
      - {series: 'kvfs_queued_files{job="kvfs"}', values: 0 1x30}
    alert_rule_test:
      - {alertname: KvfsWriteBackStuck, eval_time: 5m, exp_alerts: []}
      - alertname: KvfsWriteBackStuck
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: critical}
            exp_annotations:
              summary: A mount cannot store closed files. Keep it mounted, and read its .kvfs/status.

  - interval: 1m
    input_series:
      - {series: 'kvfs_layout_phase{job="kvfs"}', values: 2x40 0x30}
      - {series: 'kvfs_layout_epoch{job="kvfs"}', values: 2x40 4x30}
      - {series: 'kvfs_layout_done_keys{job="kvfs"}', values: 1x70}
      - {series: 'kvfs_layout_done_bytes{job="kvfs"}', values: 0+100x20 2000x50}
    alert_rule_test:
      - {alertname: KvfsRingChangeStalled, eval_time: 30m, exp_alerts: []}
      - {alertname: KvfsRingChangeStalled, eval_time: 70m, exp_alerts: []}
      - alertname: KvfsRingChangeStalled
        eval_time: 38m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: warning}
            exp_annotations:
              summary: A change of the ring makes no progress. kvctl ring status says what it waits for.

  - interval: 1m
    input_series:
      - {series: 'kvfs_clock_skew_seconds{job="kvfs"}', values: 1.9x10 -2x30}
    alert_rule_test:
      - {alertname: KvfsClockSkew, eval_time: 12m, exp_alerts: []}
      - alertname: KvfsClockSkew
        eval_time: 14m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: warning}
            exp_annotations:
              summary: A machine's clock differs from the majority of the nodes. Check its NTP service.

  - interval: 1m
    input_series:
      - {series: 'kvfs_snapshot_overdue_seconds{job="kvfs", instance="a"}', values: 0+60x40}
      - {series: 'kvfs_snapshot_overdue_seconds{job="kvfs", instance="b"}', values: 0x40}
    alert_rule_test:
      - {alertname: KvfsSnapshotOverdue, eval_time: 30m, exp_alerts: []}
      - alertname: KvfsSnapshotOverdue
        eval_time: 31m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: warning}
            exp_annotations:
              summary: A scheduled snapshot is 30 minutes late. The nodes log the reason as snapshot-failed.

  - name: one node lacks copies, and another cannot compare them
    interval: 1m
    input_series:
      - {series: 'kvfs_missing_keys{job="kvfs", instance="a"}', values: 0 9x30}
      - {series: 'kvfs_incomparable_peers{job="kvfs", instance="a"}', values: 0x31}
      - {series: 'kvfs_missing_keys{job="kvfs", instance="b"}', values: 0x31}
      - {series: 'kvfs_incomparable_peers{job="kvfs", instance="b"}', values: 0 1x30}
      - {series: 'kvfs_peer_needed{job="kvfs", instance="a", node="node-3"}', values: 0 1x30}
    alert_rule_test:
      - {alertname: KvfsCopiesMissing, eval_time: 5m, exp_alerts: []}
      - {alertname: KvfsNodeNeeded, eval_time: 5m, exp_alerts: []}
      - alertname: KvfsCopiesMissing
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: kvfs, instance: a, severity: critical}
            exp_annotations: &missing
              summary: A node lacks copies and cannot get them. Check its disk and network, and run kvctl status before stopping any node.
          - exp_labels: {job: kvfs, instance: b, severity: critical}
            exp_annotations: *missing
      - alertname: KvfsNodeNeeded
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: kvfs, node: node-3, severity: warning}
            exp_annotations:
              summary: Do not stop this node. Another lacks copies, so some keys cannot be read without it.

  - name: tasks do not finish on one node, and the clock of another has jumped
    interval: 1m
    input_series:
      - {series: 'kvfs_task_unfinished_seconds{job="kvfs", instance="a", task="scrub"}', values: 0+60x40}
      - {series: 'kvfs_task_limit_seconds{job="kvfs", instance="a", task="scrub"}', values: 1800x40}
      - {series: 'kvfs_task_unfinished_seconds{job="kvfs", instance="a", task="collect"}', values: 0+60x40}
      - {series: 'kvfs_task_limit_seconds{job="kvfs", instance="a", task="collect"}', values: 1800x40}
      - {series: 'kvfs_task_unfinished_seconds{job="kvfs", instance="b", task="scrub"}', values: 60x40}
      - {series: 'kvfs_task_limit_seconds{job="kvfs", instance="b", task="scrub"}', values: 1800x40}
      - {series: 'kvfs_scrub_age_seconds{job="kvfs", instance="b"}', values: 1000000x40}
      - {series: 'kvfs_scrub_period_seconds{job="kvfs", instance="b"}', values: 600x40}
    alert_rule_test:
      - {alertname: KvfsScrubOverdue, eval_time: 30m, exp_alerts: []}
      - alertname: KvfsScrubOverdue
        eval_time: 31m
        exp_alerts:
          - exp_labels: {job: kvfs, instance: a, severity: warning}
            exp_annotations:
              summary: No full scrub has ended for three periods. Check the task scrub, or raise --scrub-period if the disk is too slow.
      - {alertname: KvfsTaskOverdue, eval_time: 30m, exp_alerts: []}
      - alertname: KvfsTaskOverdue
        eval_time: 31m
        exp_alerts:
          - exp_labels: {job: kvfs, instance: a, task: collect, severity: warning}
            exp_annotations:
              summary: A background task has worked for too long without finishing. Run kvctl status.

  - name: a first backup takes long, a later one is late, and one of a prefix fails
    interval: 1m
    input_series:
      - {series: 'kvfs_backup_jobs{job="kvfs", instance="a", scope="cluster", state="never"}', values: 1x69 0x30}
      - {series: 'kvfs_backup_jobs{job="kvfs", instance="a", scope="cluster", state="ok"}', values: 0x69 1x9 0x9 1x10}
      - {series: 'kvfs_backup_jobs{job="kvfs", instance="a", scope="cluster", state="late"}', values: 0x79 1x9 0x10}
      - {series: 'kvfs_backup_jobs{job="kvfs", instance="a", scope="prefix", state="failed"}', values: 0x9 1x9 0x80}
      - {series: 'kvfs_backup_jobs{job="kvfs", instance="b", scope="prefix", state="failed"}', values: 0x10 1x9 0x79}
    alert_rule_test:
      - {alertname: KvfsBackupFailed, eval_time: 14m, exp_alerts: []}
      - alertname: KvfsBackupFailed
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: kvfs, scope: prefix, severity: warning}
            exp_annotations:
              summary: The last run of an off-site backup has failed. kvctl status names the job and the reason.
      - {alertname: KvfsBackupFailed, eval_time: 25m, exp_alerts: []}
      - {alertname: KvfsBackupLate, eval_time: 84m, exp_alerts: []}
      - alertname: KvfsBackupLate
        eval_time: 85m
        exp_alerts:
          - exp_labels: {job: kvfs, scope: cluster, severity: warning}
            exp_annotations:
              summary: The last good off-site backup of a job is over 36 hours old. Run kvctl status, and check its timer.
      - {alertname: KvfsBackupLate, eval_time: 95m, exp_alerts: []}
      - {alertname: KvfsBackupMissing, eval_time: 59m, exp_alerts: []}
      - alertname: KvfsBackupMissing
        eval_time: 60m
        exp_alerts:
          - exp_labels: {job: kvfs, scope: cluster, severity: warning}
            exp_annotations:
              summary: An enabled job has no off-site backup yet. kvctl status says whether its first run is under way.
      - {alertname: KvfsBackupMissing, eval_time: 70m, exp_alerts: []}

  - name: a quota fills up
    interval: 1m
    input_series:
      - {series: 'kvfs_quota_used_bytes{job="kvfs", instance="a", prefix="x/"}', values: 89 90 0}
      - {series: 'kvfs_quota_limit_bytes{job="kvfs", instance="a", prefix="x/"}', values: 100x2}
      - {series: 'kvfs_quota_used_keys{job="kvfs", instance="a", prefix="x/"}', values: 0 0 9}
      - {series: 'kvfs_quota_limit_keys{job="kvfs", instance="a", prefix="x/"}', values: 10x2}
    alert_rule_test:
      - {alertname: KvfsQuotaNearlyFull, eval_time: 0m, exp_alerts: []}
      - alertname: KvfsQuotaNearlyFull
        eval_time: 1m
        exp_alerts: &quota
          - exp_labels: {job: kvfs, prefix: x/, severity: warning}
            exp_annotations:
              summary: A quota is 90 % full. Delete data below its prefix, or raise it with kvctl quota set.
      - {alertname: KvfsQuotaNearlyFull, eval_time: 2m, exp_alerts: *quota}

  - name: write-behind waits, fails, and conflicts with another client
    interval: 1m
    input_series:
      - {series: 'kvfs_unstored_age_seconds{job="kvfs"}', values: 0 60 120 180}
      - {series: 'kvfs_unstored_failing{job="kvfs"}', values: 0 1 0 1}
      - {series: 'kvfs_conflicts_total{job="kvfs"}', values: 0 0 1x70}
    alert_rule_test:
      - {alertname: KvfsWriteBehindStuck, eval_time: 1m, exp_alerts: []}
      - {alertname: KvfsWriteBehindStuck, eval_time: 2m, exp_alerts: []}
      - alertname: KvfsWriteBehindStuck
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: critical}
            exp_annotations:
              summary: A write-behind mount cannot store its changes. Keep it mounted, and read its .kvfs/status.
      - {alertname: KvfsWriteBehindConflict, eval_time: 1m, exp_alerts: []}
      - {alertname: KvfsWriteBehindConflict, eval_time: 65m, exp_alerts: []}
      - alertname: KvfsWriteBehindConflict
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: warning}
            exp_annotations:
              summary: A write-behind mount flushed late, after another client had changed its files. Its .kvfs/status names them.

  - interval: 1m
    input_series:
      - {series: 'kvfs_discards_total{job="kvfs"}', values: 0x5 1x30}
    alert_rule_test:
      - {alertname: KvfsDataDiscarded, eval_time: 4m, exp_alerts: []}
      - alertname: KvfsDataDiscarded
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: warning}
            exp_annotations:
              summary: A mount has discarded written data. The not_stored lines in its log name the files.

  - interval: 1m
    input_series:
      - {series: 'kvfs_crashes_total{job="kvfs"}', values: 0x5 1x30}
    alert_rule_test:
      - {alertname: KvfsMountCrashed, eval_time: 4m, exp_alerts: []}
      - alertname: KvfsMountCrashed
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: kvfs, severity: warning}
            exp_annotations:
              summary: A mount has recovered from a crash. Programs that had locks or unflushed data got errors.
