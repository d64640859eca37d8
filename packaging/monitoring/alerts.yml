# Prometheus alert rules for nodes, gateways and mounts. Job names must begin with "kvfs".
groups:
  - name: kvfs
    rules:
      - alert: KvfsTargetDown
        expr: up{job=~"kvfs.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A kvfs process cannot be scraped. Check that it runs, and read its log.

      - alert: KvfsNodeUnreachable
        expr: min by (job, node) (kvfs_peer_up) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A node is down or unreachable. Run kvctl status before stopping another.

      - alert: KvfsQuorumFailures
        expr: increase(kvfs_quorum_failures_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: Operations fail for lack of a quorum. kvctl status names the missing nodes.

      - alert: KvfsStoreFailing
        expr: kvfs_store_healthy == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A node cannot write to its store. Its /health gives the reason.

      - alert: KvfsDiskLow
        expr: kvfs_store_disk_room_bytes < 0.1 * kvfs_store_disk_total_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Less than 10% of a node's disk is left for new data. Delete data or add space.

      - alert: KvfsRecoveryStalled
        expr: kvfs_recovering == 1 and changes(kvfs_recovery_done_keys[5m]) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A node neither votes nor makes progress. Its /health says what it waits for.

      - alert: KvfsRingChangeStalled
        expr: >
          max by (job) (kvfs_layout_phase) > 0 and
          sum by (job) (changes(kvfs_layout_epoch[5m]) + changes(kvfs_layout_done_keys[5m])
            + changes(kvfs_layout_done_bytes[5m])) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A change of the ring makes no progress. kvctl ring status says what it waits for.

      - alert: KvfsRepairBacklog
        expr: kvfs_repair_behind_keys > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Stale copies have been queued for 30 minutes. Look for a full or slow disk.

      - alert: KvfsCopiesMissing
        expr: kvfs_missing_keys > 0 or kvfs_incomparable_peers > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A node lacks copies and cannot get them. Check its disk and network, and run kvctl status before stopping any node.

      - alert: KvfsNodeNeeded
        expr: max by (job, node) (kvfs_peer_needed) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Do not stop this node. Another lacks copies, so some keys cannot be read without it.

      - alert: KvfsDamagedKeys
        expr: kvfs_damaged_keys > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Damaged keys are not being repaired. Check the node's disk and the other replicas.

      - alert: KvfsScrubOverdue
        expr: kvfs_task_unfinished_seconds{task="scrub"} > ignoring (task) kvfs_task_limit_seconds{task="scrub"}
        labels: {severity: warning}
        annotations:
          summary: No full scrub has ended for three periods. Check the task scrub, or raise --scrub-period if the disk is too slow.

      - alert: KvfsTaskOverdue
        expr: kvfs_task_unfinished_seconds{task!="scrub"} > kvfs_task_limit_seconds
        labels: {severity: warning}
        annotations:
          summary: A background task has worked for too long without finishing. Run kvctl status.

      - alert: KvfsSnapshotOverdue
        expr: max by (job) (kvfs_snapshot_overdue_seconds) > 1800
        labels: {severity: warning}
        annotations:
          summary: A scheduled snapshot is 30 minutes late. The nodes log the reason as snapshot-failed.

      - alert: KvfsBackupFailed
        expr: max by (job, scope) (kvfs_backup_jobs{state="failed"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The last run of an off-site backup has failed. kvctl status names the job and the reason.

      - alert: KvfsBackupLate
        expr: max by (job, scope) (kvfs_backup_jobs{state="late"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The last good off-site backup of a job is over 36 hours old. Run kvctl status, and check its timer.

      - alert: KvfsBackupMissing
        expr: max by (job, scope) (kvfs_backup_jobs{state="never"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: An enabled job has no off-site backup yet. kvctl status says whether its first run is under way.

      - alert: KvfsQuotaNearlyFull
        expr: >
          max by (job, prefix) (kvfs_quota_used_bytes / kvfs_quota_limit_bytes) >= 0.9
          or max by (job, prefix) (kvfs_quota_used_keys / kvfs_quota_limit_keys) >= 0.9
        labels: {severity: warning}
        annotations:
          summary: A quota is 90 % full. Delete data below its prefix, or raise it with kvctl quota set.

      - alert: KvfsCertificateExpiring
        expr: kvfs_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: A certificate expires within 30 days. Renew it with kvctl cert.

      - alert: KvfsClockSkew
        expr: abs(kvfs_clock_skew_seconds) >= 2
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A machine's clock differs from the majority of the nodes. Check its NTP service.

      - alert: KvfsExposed
        expr: kvfs_exposed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A process listens beyond loopback without authentication. See docs/operations/security.md.

      - alert: KvfsWriteBackStuck
        expr: kvfs_queued_files > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A mount cannot store closed files. Keep it mounted, and read its .kvfs/status.

      - alert: KvfsDataDiscarded
        expr: increase(kvfs_discards_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: A mount has discarded written data. The not_stored lines in its log name the files.

      - alert: KvfsMountCrashed
        expr: increase(kvfs_crashes_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: A mount has recovered from a crash. Programs that had locks or unflushed data got errors.

      - alert: KvfsWriteBehindStuck
        expr: kvfs_unstored_failing == 1 and kvfs_unstored_age_seconds > 60
        labels: {severity: critical}
        annotations:
          summary: A write-behind mount cannot store its changes. Keep it mounted, and read its .kvfs/status.

      - alert: KvfsWriteBehindConflict
        expr: increase(kvfs_conflicts_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: A write-behind mount flushed late, after another client had changed its files. Its .kvfs/status names them.
