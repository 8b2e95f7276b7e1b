# Alerts for Prometheus: `rule_files: [alerts.yml]`. The nodes must be scraped as the job `onrush`
# (docs/operate/monitoring.md).
groups:
  - name: onrush
    rules:
      - alert: OnrushNodeDown
        expr: up{job="onrush"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The node {{ $labels.instance }} does not answer.
          description: Calls go on through the other nodes. See the log of the node, and whether its process runs.

      - alert: OnrushNoQuorum
        expr: onrush_node_has_quorum == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The cluster accepts no changes through {{ $labels.instance }}.
          description: >-
            The node reaches no majority of the voters. Calls go on. Start the voters that are down, or restore their
            network.

      - alert: OnrushGroupNoQuorum
        expr: max by (job, group) (onrush_group_has_quorum) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The group {{ $labels.group }} accepts no writes.
          description: "`onrush cluster status` names its voters. Start those that are down."

      - alert: OnrushGroupLags
        expr: max by (job, group) (onrush_group_lag_entries) > 5000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A voter of the group {{ $labels.group }} lacks {{ $value }} log entries.
          description: Its connection to the other nodes or its disk is too slow.

      # Without a quorum most tasks stall, and OnrushNoQuorum has the cause.
      - alert: OnrushTaskStalled
        expr: onrush_node_stalled_seconds > 0 unless on (job) max by (job) (onrush_node_has_quorum) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: >-
            {{ $labels.task }} on {{ $labels.instance }} has made no progress for {{ $value | humanizeDuration }}.
          description: "`onrush doctor` has its last error, and says what to do. See docs/operate/troubleshooting.md."

      - alert: OnrushMissingCopies
        expr: min by (job) (onrush_objects_missing_copies) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Objects and artifacts with too few copies: {{ $value }}."
          description: Start or remove the nodes that are down. If the number does not fall, check the disks.

      - alert: OnrushLostObjects
        expr: min by (job) (onrush_objects_lost) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Objects and artifacts without a copy on any running node: {{ $value }}."
          description: Start the nodes that are down. If their disks are gone, upload or deploy these again.

      - alert: OnrushDamagedCopies
        expr: increase(onrush_artifacts_damaged_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found damaged files."
          description: It replaces them from other nodes. Check its disk.

      - alert: OnrushClockWrong
        expr: abs(onrush_clock_deviation_seconds) > 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}.
          description: The node uses the time of the other nodes. Set its clock, and keep it by NTP.

      - alert: OnrushMemberNeeded
        expr: >-
          max by (job, member) (onrush_member_may_stop) == 0
          and on (job) max by (job) (onrush_node_members{state="alive"}) >= 3
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The cluster would lose data or a quorum with {{ $labels.member }}.
          description: Do not stop this node. `onrush cluster status` says what depends on it.

      - alert: OnrushMemberDead
        expr: max by (job) (onrush_node_members{state="dead"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Dead members of the cluster: {{ $value }}."
          description: >-
            `onrush node list` names them. Start a dead node, or remove it for good with `onrush node remove`. If it
            runs, its gossip does not arrive.

      - alert: OnrushNodeBehind
        expr: max by (job) (onrush_node_applied_index) - on (job) group_right () onrush_node_applied_index > 1000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} lacks the last {{ $value }} changes of the catalog."
          description: Its connection to the other nodes or its disk is too slow.

      - alert: OnrushDiskFull
        expr: onrush_node_free_disk_bytes < 1e9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space left."
          description: Soon it accepts no artifacts, and finally no changes.

      - alert: OnrushInodesLow
        expr: onrush_node_free_disk_inodes / onrush_node_disk_inodes < 0.2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its inodes left."
          description: Each object takes one. Delete objects, or enlarge the disk.

      - alert: OnrushStoresCannotGrow
        expr: onrush_node_disk_low == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} has no space for the stores to grow.
          description: Without a majority that has space, only deletes are accepted. Delete data, or enlarge the disk.

      - alert: OnrushQuotaAlmostUsed
        expr: max by (job, setting) (onrush_node_quota_used_ratio) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the quota {{ $labels.setting }} is used."
          description: At the limit, writes are refused. Delete data, or raise the setting on all nodes.

      - alert: OnrushTokenExpires
        expr: min by (job) (onrush_cluster_token_remaining_seconds) < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: A token expires in {{ $value | humanizeDuration }}.
          description: "`onrush token list` names it. Create another one, and revoke it once it is replaced."

      - alert: OnrushCertificateExpires
        expr: onrush_node_certificate_remaining_seconds < 7 * 86400
        labels: { severity: warning }
        annotations:
          summary: The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.
          description: The node cannot renew it. Its log says why.

      - alert: OnrushOpenFiles
        expr: process_open_fds{job="onrush"} / process_max_fds{job="onrush"} > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its open files."
          description: Further connections will have to wait. Raise the limit (LimitNOFILE= in the systemd unit).

      - alert: OnrushSlowDisk
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(onrush_raft_sync_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.instance }} is slow to sync.
          description: Writes wait for it, and leaders may change. Give the data directory a disk of its own.

      - alert: OnrushConnectionsFull
        expr: onrush_server_open_connections / onrush_server_max_connections > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The listener {{ $labels.listener }} of {{ $labels.instance }} is almost out of connections.
          description: Add nodes, or raise its limit. See docs/reference/settings.md.

      - alert: OnrushOverloaded
        expr: >-
          sum by (job) (rate(onrush_worker_refused_calls_total[5m]))
          / sum by (job) (rate(onrush_worker_calls_total[5m])) > 0.01
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls are refused."
          description: Add nodes, or find the function that needs too much. docs/operate/overload.md explains the reasons.

      - alert: OnrushFunctionFails
        expr: >-
          sum by (namespace, function) (
            rate(onrush_function_calls_total{code=~"function_failed|server_error|deadline_exceeded|outcome_unknown|internal"}[5m])
          )
          / sum by (namespace, function) (rate(onrush_function_calls_total[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls of {{ $labels.function }}.{{ $labels.namespace }} fail."
          description: "`onrush logs {{ $labels.function }} -n {{ $labels.namespace }}` shows what the function wrote."

      - alert: OnrushCallsWait
        expr: max by (job) (onrush_calls_oldest_due_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Asynchronous calls have waited for {{ $value | humanizeDuration }}.
          description: A function is paused, fails or is too slow. `onrush queue list` shows the calls. See docs/guides/async.md.

      - alert: OnrushTriggerFails
        expr: max by (job, kind) (onrush_calls_triggers_failing) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Failing triggers of the kind {{ $labels.kind }}: {{ $value }}."
          description: "`onrush doctor` names them, with their last errors. See docs/guides/schedules.md."

      - alert: OnrushDomainCertificateFails
        expr: max by (job) (onrush_acme_failing_hosts) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} hosts get no new certificate."
          description: "`onrush cluster status` has the authority's reason. See docs/operate/domains.md."

      - alert: OnrushDomainCertificateExpires
        expr: min by (job) (onrush_acme_first_expiry_timestamp_seconds > 0) - time() < 7 * 86400
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: The certificate of a host expires in {{ $value | humanizeDuration }}.
          description: "`onrush cluster status` names the host and why it is not renewed. See docs/operate/domains.md."
