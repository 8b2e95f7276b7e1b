# Run by monitoring.sh: promtool test rules alerts_test.yml
rule_files: [../../deploy/monitoring/alerts.yml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster causes no alert
    interval: 1m
    input_series:
      - { series: 'up{job="onrush", instance="n1"}', values: 1x30 }
      - { series: 'onrush_node_has_quorum{job="onrush", instance="n1"}', values: 1x30 }
      - { series: 'onrush_node_members{job="onrush", instance="n1", state="dead"}', values: 0x30 }
      - { series: 'onrush_node_applied_index{job="onrush", instance="n1"}', values: 5000+10x30 }
      - { series: 'onrush_node_applied_index{job="onrush", instance="n2"}', values: 4990+10x30 }
      - { series: 'onrush_node_free_disk_bytes{job="onrush", instance="n1"}', values: 5e10x30 }
      - { series: 'onrush_node_certificate_remaining_seconds{job="onrush", instance="n1"}', values: 7776000x30 }
      - { series: 'process_open_fds{job="onrush", instance="n1"}', values: 100x30 }
      - { series: 'process_max_fds{job="onrush", instance="n1"}', values: 65536x30 }
      - { series: 'onrush_worker_calls_total{job="onrush", instance="n1", code="ok"}', values: 0+60000x30 }
      - { series: 'onrush_worker_refused_calls_total{job="onrush", instance="n1", reason="calls"}', values: 0+6x30 }
      - { series: 'onrush_function_calls_total{namespace="shop", function="cart", code="ok"}', values: 0+600x30 }
      - { series: 'onrush_function_calls_total{namespace="shop", function="cart", code="overloaded"}', values: 0+600x30 }
    alert_rule_test:
      - { alertname: OnrushNodeDown, eval_time: 20m, exp_alerts: [] }
      - { alertname: OnrushNoQuorum, eval_time: 20m, exp_alerts: [] }
      - { alertname: OnrushMemberDead, eval_time: 20m, exp_alerts: [] }
      - { alertname: OnrushNodeBehind, eval_time: 20m, exp_alerts: [] }
      - { alertname: OnrushDiskFull, eval_time: 20m, exp_alerts: [] }
      - { alertname: OnrushCertificateExpires, eval_time: 20m, exp_alerts: [] }
      - { alertname: OnrushOpenFiles, eval_time: 20m, exp_alerts: [] }
      - { alertname: OnrushOverloaded, eval_time: 20m, exp_alerts: [] }
      - { alertname: OnrushFunctionFails, eval_time: 20m, exp_alerts: [] }

  - name: problems of nodes cause alerts that name the node
    interval: 1m
    input_series:
      - { series: 'up{job="onrush", instance="n1"}', values: 0x30 }
      - { series: 'onrush_node_has_quorum{job="onrush", instance="n2"}', values: 0x30 }
      - { series: 'onrush_node_members{job="onrush", instance="n2", state="dead"}', values: 1x30 }
      - { series: 'onrush_node_members{job="onrush", instance="n3", state="dead"}', values: 1x30 }
      - { series: 'onrush_node_applied_index{job="onrush", instance="n2"}', values: 9000x30 }
      - { series: 'onrush_node_applied_index{job="onrush", instance="n3"}', values: 5000x30 }
      - { series: 'onrush_node_free_disk_bytes{job="onrush", instance="n2"}', values: 536870912x30 }
      - { series: 'onrush_node_certificate_remaining_seconds{job="onrush", instance="n3"}', values: 86400x30 }
      - { series: 'process_open_fds{job="onrush", instance="n3"}', values: 900x30 }
      - { series: 'process_max_fds{job="onrush", instance="n3"}', values: 1000x30 }
    alert_rule_test:
      - alertname: OnrushNodeDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: onrush, instance: n1 }
            exp_annotations:
              summary: The node n1 does not answer.
              description: Calls go on through the other nodes. See the log of the node, and whether its process runs.
      - alertname: OnrushNoQuorum
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: onrush, instance: n2 }
            exp_annotations:
              summary: The cluster accepts no changes through n2.
              description: >-
                The node reaches no majority of the voters. Calls go on. Start the voters that are down, or restore
                their network.
      - alertname: OnrushMemberDead
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush }
            exp_annotations:
              summary: "Dead members of the cluster: 1."
              description: >-
                `onrush node list` names them. Start a dead node, or remove it for good with `onrush node remove`. If
                it runs, its gossip does not arrive.
      - alertname: OnrushNodeBehind
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush, instance: n3 }
            exp_annotations:
              summary: n3 lacks the last 4000 changes of the catalog.
              description: Its connection to the other nodes or its disk is too slow.
      - alertname: OnrushDiskFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush, instance: n2 }
            exp_annotations:
              summary: n2 has 512MiB of free disk space left.
              description: Soon it accepts no artifacts, and finally no changes.
      - alertname: OnrushCertificateExpires
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush, instance: n3 }
            exp_annotations:
              summary: The certificate of n3 expires in 1d 0h 0m 0s.
              description: The node cannot renew it. Its log says why.
      - alertname: OnrushOpenFiles
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush, instance: n3 }
            exp_annotations:
              summary: n3 uses 90% of its open files.
              description: Further connections will have to wait. Raise the limit (LimitNOFILE= in the systemd unit).

  - name: refused and failing calls cause alerts
    interval: 1m
    input_series:
      - { series: 'onrush_worker_calls_total{job="onrush", instance="n1", code="ok"}', values: 0+600x30 }
      - { series: 'onrush_worker_calls_total{job="onrush", instance="n1", code="overloaded"}', values: 0+200x30 }
      - { series: 'onrush_worker_refused_calls_total{job="onrush", instance="n1", reason="calls"}', values: 0+200x30 }
      - { series: 'onrush_function_calls_total{namespace="shop", function="cart", code="ok"}', values: 0+300x30 }
      - { series: 'onrush_function_calls_total{namespace="shop", function="cart", code="function_failed"}', values: 0+50x30 }
      - { series: 'onrush_function_calls_total{namespace="shop", function="cart", code="server_error"}', values: 0+50x30 }
    alert_rule_test:
      - alertname: OnrushOverloaded
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush }
            exp_annotations:
              summary: 25% of the calls are refused.
              description: Add nodes, or find the function that needs too much. docs/operate/overload.md explains the reasons.
      - alertname: OnrushFunctionFails
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, function: cart }
            exp_annotations:
              summary: 25% of the calls of cart.shop fail.
              description: "`onrush logs cart -n shop` shows what the function wrote."

  - name: groups and copies cause alerts, whatever a former voter reports
    interval: 4m
    input_series:
      - { series: 'onrush_group_has_quorum{job="onrush", instance="n1", group="catalog"}', values: 1x6 }
      - { series: 'onrush_group_has_quorum{job="onrush", instance="n1", group="keys"}', values: 0x6 }
      - { series: 'onrush_group_has_quorum{job="onrush", instance="n2", group="keys"}', values: NaN NaN NaN NaN NaN NaN NaN }
      - { series: 'onrush_group_lag_entries{job="onrush", instance="n1", group="calls"}', values: 9000x6 }
      - { series: 'onrush_objects_missing_copies{job="onrush", instance="n1"}', values: 12x6 }
      - { series: 'onrush_objects_missing_copies{job="onrush", instance="n2"}', values: NaN NaN NaN NaN NaN NaN NaN }
      - { series: 'onrush_objects_lost{job="onrush", instance="n1"}', values: 2x6 }
      - { series: 'onrush_member_may_stop{job="onrush", instance="n1", member="n1"}', values: 1x6 }
      - { series: 'onrush_member_may_stop{job="onrush", instance="n1", member="n3"}', values: 0x6 }
      - { series: 'onrush_node_members{job="onrush", instance="n1", state="alive"}', values: 3x6 }
    alert_rule_test:
      - alertname: OnrushGroupNoQuorum
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, job: onrush, group: keys }
            exp_annotations:
              summary: The group keys accepts no writes.
              description: "`onrush cluster status` names its voters. Start those that are down."
      - alertname: OnrushGroupLags
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush, group: calls }
            exp_annotations:
              summary: A voter of the group calls lacks 9000 log entries.
              description: Its connection to the other nodes or its disk is too slow.
      - alertname: OnrushMissingCopies
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush }
            exp_annotations:
              summary: "Objects and artifacts with too few copies: 12."
              description: Start or remove the nodes that are down. If the number does not fall, check the disks.
      - alertname: OnrushLostObjects
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, job: onrush }
            exp_annotations:
              summary: "Objects and artifacts without a copy on any running node: 2."
              description: Start the nodes that are down. If their disks are gone, upload or deploy these again.
      - alertname: OnrushMemberNeeded
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush, member: n3 }
            exp_annotations:
              summary: The cluster would lose data or a quorum with n3.
              description: Do not stop this node. `onrush cluster status` says what depends on it.

  - interval: 1m
    input_series:
      - { series: 'onrush_raft_sync_seconds_bucket{job="onrush", instance="n1", le="0.25"}', values: 0+90x30 }
      - { series: 'onrush_raft_sync_seconds_bucket{job="onrush", instance="n1", le="1"}', values: 0+100x30 }
      - { series: 'onrush_raft_sync_seconds_bucket{job="onrush", instance="n1", le="+Inf"}', values: 0+100x30 }
      - { series: 'onrush_raft_sync_seconds_bucket{job="onrush", instance="n2", le="0.25"}', values: 0+100x30 }
      - { series: 'onrush_raft_sync_seconds_bucket{job="onrush", instance="n2", le="+Inf"}', values: 0+100x30 }
      - { series: 'onrush_server_open_connections{job="onrush", instance="n1", listener="api"}', values: 95x30 }
      - { series: 'onrush_server_max_connections{job="onrush", instance="n1", listener="api"}', values: 100x30 }
      - { series: 'onrush_server_open_connections{job="onrush", instance="n1", listener="peer"}', values: 5x30 }
      - { series: 'onrush_server_max_connections{job="onrush", instance="n1", listener="peer"}', values: 100x30 }
    alert_rule_test:
      - alertname: OnrushSlowDisk
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush, instance: n1 }
            exp_annotations:
              summary: The disk of n1 is slow to sync.
              description: Writes wait for it, and leaders may change. Give the data directory a disk of its own.
      - alertname: OnrushConnectionsFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush, instance: n1, listener: api }
            exp_annotations:
              summary: The listener api of n1 is almost out of connections.
              description: Add nodes, or raise its limit. See docs/reference/settings.md.

  - name: what runs out causes alerts before it is gone
    interval: 1m
    input_series:
      - { series: 'onrush_node_free_disk_inodes{job="onrush", instance="n1"}', values: 100000x30 }
      - { series: 'onrush_node_disk_inodes{job="onrush", instance="n1"}', values: 1000000x30 }
      - { series: 'onrush_node_disk_low{job="onrush", instance="n1"}', values: 0x30 }
      - { series: 'onrush_node_disk_low{job="onrush", instance="n2"}', values: 1x30 }
      - { series: 'onrush_node_quota_used_ratio{job="onrush", instance="n1", setting="stores.total-bytes"}', values: 0.9x30 }
      - { series: 'onrush_node_quota_used_ratio{job="onrush", instance="n2", setting="stores.total-bytes"}', values: 0x30 }
      - { series: 'onrush_node_quota_used_ratio{job="onrush", instance="n1", setting="objects.max-total"}', values: 0.5x30 }
      - { series: 'onrush_cluster_token_remaining_seconds{job="onrush", instance="n1"}', values: 86400x30 }
    alert_rule_test:
      - alertname: OnrushInodesLow
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush, instance: n1 }
            exp_annotations:
              summary: n1 has 10% of its inodes left.
              description: Each object takes one. Delete objects, or enlarge the disk.
      - alertname: OnrushStoresCannotGrow
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: onrush, instance: n2 }
            exp_annotations:
              summary: The disk of n2 has no space for the stores to grow.
              description: Without a majority that has space, only deletes are accepted. Delete data, or enlarge the disk.
      - alertname: OnrushQuotaAlmostUsed
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush, setting: stores.total-bytes }
            exp_annotations:
              summary: 90% of the quota stores.total-bytes is used.
              description: At the limit, writes are refused. Delete data, or raise the setting on all nodes.
      - alertname: OnrushTokenExpires
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush }
            exp_annotations:
              summary: A token expires in 1d 0h 0m 0s.
              description: "`onrush token list` names it. Create another one, and revoke it once it is replaced."

  - name: a stalled task causes an alert while the cluster has a quorum, and a short stall causes none
    interval: 1m
    input_series:
      - { series: 'onrush_node_has_quorum{job="onrush", instance="n1"}', values: 1x15 0x15 }
      - { series: 'onrush_node_has_quorum{job="onrush", instance="n3"}', values: 0x30 }
      - { series: 'onrush_node_stalled_seconds{job="onrush", instance="n3", task="keys.catch-up"}', values: 30+60x30 }
      - { series: 'onrush_node_stalled_seconds{job="onrush", instance="n1", task="keys.log"}', values: 0x9 31 0x20 }
      - { series: 'onrush_calls_triggers_failing{job="onrush", instance="n1", kind="nats"}', values: 2x30 }
      - { series: 'onrush_calls_triggers_failing{job="onrush", instance="n1", kind="schedule"}', values: 0x30 }
    alert_rule_test:
      - alertname: OnrushTaskStalled
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: onrush, instance: n3, task: keys.catch-up }
            exp_annotations:
              summary: keys.catch-up on n3 has made no progress for 10m 30s.
              description: >-
                `onrush doctor` has its last error, and says what to do. See docs/operate/troubleshooting.md.
      - { alertname: OnrushTaskStalled, eval_time: 20m, exp_alerts: [] }
      - alertname: OnrushTriggerFails
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: onrush, kind: nats }
            exp_annotations:
              summary: "Failing triggers of the kind nats: 2."
              description: "`onrush doctor` names them, with their last errors. See docs/guides/schedules.md."
