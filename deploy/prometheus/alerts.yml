# Alerts for gossip-rs. They assume that each cluster is one scrape job whose name starts with "gossip".
groups:
  - name: gossip-rs
    rules:
      - alert: GossipNodeDown
        expr: up{job=~"gossip.*"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Prometheus cannot scrape the node.
      - alert: GossipNodeNotReady
        expr: gossip_ready == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The node has no leader, is behind, differs from the others, or its certificate has expired.
      # Based on `up`, because nodes that are down have no other series.
      - alert: GossipClusterUnavailable
        expr: count by (job) (up{job=~"gossip.*"}) unless on (job) (gossip_raft_is_leader == 1 and gossip_ready == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No node is a ready leader, so workers cannot get or renew leases.
      - alert: GossipNotScraped
        expr: absent(up{job=~"gossip.*"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Prometheus has no gossip-rs target, so the other alerts cannot fire.
      # Only the leader reports healthy voters. The others report 0.
      - alert: GossipVotersUnhealthy
        expr: max by (job) (gossip_healthy_voters) < max by (job) (gossip_voters)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A voter is down, cut off or behind. Check `gossipctl status` before you stop another node.
      # A node reports its term once it has loaded its data and belongs to a cluster.
      - alert: GossipNodeWithoutData
        expr: up{job=~"gossip.*"} == 1 unless on (job, instance) gossip_raft_term
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The node runs without data. If it lost its volume, run `gossipctl replace`. Otherwise see its log.
      # Service discovery drops a target such as a Pending pod, which then has no `up` series.
      # If a whole cluster disappears, this fires for a day.
      - alert: GossipTargetMissing
        expr: >-
          count by (job) (up{job=~"gossip.*"}) < max by (job) (gossip_voters)
          or (group by (job) (last_over_time(up{job=~"gossip.*"}[1d])) unless on (job) up)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Prometheus has fewer targets than the cluster has voters.
      # A counter appears with its first event, which increase() alone would miss.
      - alert: GossipCallersRefused
        expr: >-
          sum by (job, reason) (
            increase(gossip_refused_callers_total[15m]) > 0
            or (gossip_refused_callers_total > 0 unless last_over_time(gossip_refused_callers_total[1h] offset 15m))
          )
        labels: { severity: warning }
        annotations:
          summary: Callers were refused as {{ $labels.reason }}. The audit log says why.
      - alert: GossipStateNearQuota
        expr: max by (job, namespace) (gossip_state_bytes / gossip_state_quota_bytes) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The cluster's state has reached 80 % of its quota. Delete ended runs, or add memory.
      - alert: GossipTenantNearQuota
        expr: max by (job, namespace) (gossip_tenant_quota_ratio) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A tenant has reached 80 % of its byte quota. `gossipctl quota` shows which.
      - alert: GossipTenantNearRunQuota
        expr: max by (job, namespace) (gossip_quota_ratio{quota="runs_per_tenant"}) >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A tenant has reached 80 % of its run quota. `gossipctl quota` shows which. Delete ended runs, or raise it.
      - alert: GossipTenantNearShardQuota
        expr: max by (job, namespace) (gossip_quota_ratio{quota="shards_per_tenant"}) >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A tenant has reached 80 % of its shard quota. `gossipctl quota` shows which. Delete ended runs, or raise it.
      - alert: GossipNodeLowOnSpace
        expr: gossip_disk_free_bytes < 2 * gossip_disk_needed_bytes
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Free disk space on {{ $labels.instance }}. It has less than twice what it needs, and stops when its disk is full.
      - alert: GossipNodeDiffers
        expr: gossip_state_differs == 1
        labels: { severity: critical }
        annotations:
          summary: The state of {{ $labels.instance }} differs from the majority's, so it serves no clients. Keep its data folder.
          runbook: docs/operate/operating.md#a-node-differs
      - alert: GossipNodesDisagree
        expr: max by (job, namespace) (gossip_state_disputed) == 1
        labels: { severity: critical }
        annotations:
          summary: The nodes' states differ and no majority agrees, so clients may get conflicting leases.
          runbook: docs/operate/operating.md#a-node-differs
      # Needs the kubelet's volume metrics and a release name that contains "gossip".
      - alert: GossipVolumeSpaceLow
        expr: >-
          kubelet_volume_stats_available_bytes{persistentvolumeclaim=~"data-.*gossip.*-[0-9]"}
          / kubelet_volume_stats_capacity_bytes < 0.15
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Less than 15 % of the node's volume is free. The node stops when none is left.
      # Needs node_exporter, scraped under the same host name or address as the node. Change the mount points if --data is elsewhere.
      - alert: GossipDiskSpaceLow
        expr: >-
          label_replace(
            node_filesystem_avail_bytes{mountpoint=~"/|/var|/var/lib|/var/lib/gossip"} / node_filesystem_size_bytes < 0.15,
            "host", "$1", "instance", "(.+?)(:[0-9]+)?"
          )
          and on (host) label_replace(up{job=~"gossip.*"}, "host", "$1", "instance", "(.+?)(:[0-9]+)?")
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Less than 15 % of {{ $labels.mountpoint }} is free. The node stops when none is left.
      # Needs kube-state-metrics and a release name that contains "gossip". A backup may take an hour.
      - alert: GossipBackupFailed
        expr: >-
          kube_cronjob_status_last_schedule_time{cronjob=~".*gossip.*-backup"}
          unless kube_cronjob_status_last_successful_time >= kube_cronjob_status_last_schedule_time
        for: 65m
        labels: { severity: warning }
        annotations:
          summary: The last scheduled backup has not succeeded. See the log of its Job.
      # Needs node_exporter with --collector.systemd, and backups from a unit of your own with this name.
      - alert: GossipBackupUnitFailed
        expr: node_systemd_unit_state{name="gossip-backup.service",state="failed"} == 1
        labels: { severity: warning }
        annotations:
          summary: The last backup failed. See `journalctl -u gossip-backup`.
      - alert: GossipReloadFailed
        expr: gossip_reload_failed == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The node cannot reload all of its {{ $labels.source }}, so a change may not be in effect.
      - alert: GossipCertificateExpiring
        expr: gossip_certificate_expires_seconds < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: The certificate of the node or its CA expires within 14 days.
      - alert: GossipCallerCertificateExpiring
        expr: gossip_caller_certificate_expires_seconds < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: A caller's certificate expires within 14 days. The node's log names the caller; renew it, and restart the caller.
      # A rolling restart of five nodes causes up to five elections. A restarted node may first report term 0.
      - alert: GossipFrequentElections
        expr: changes(gossip_raft_term[15m]) > 6
        labels: { severity: warning }
        annotations:
          summary: The disk or network is too slow for the election timeout.
      # A counter appears with its first event, which increase() alone would miss.
      - alert: GossipOverloaded
        expr: >-
          sum without (operation, outcome) (
            increase(gossip_operations_total{outcome="OVERLOADED"}[5m]) > 0
            or (gossip_operations_total{outcome="OVERLOADED"} > 0 unless gossip_operations_total offset 5m)
          )
        labels: { severity: warning }
        annotations:
          summary: The node rejects calls because of too much load.
      - alert: GossipSlowDisk
        expr: histogram_quantile(0.99, rate(gossip_store_write_seconds_bucket[5m])) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: More than 1 % of syncs take over 0.1 s.
      - alert: GossipShardsParked
        expr: max by (job) (gossip_shards{status="parked"}) > 0
        labels: { severity: warning }
        annotations:
          summary: A worker parked a shard. Check the reason, then run `gossipctl unpark`.
      # Set the threshold above your workers' longest step.
      - alert: GossipWorkerStuck
        expr: max by (job) (gossip_oldest_cursor_seconds) > 3600
        labels: { severity: warning }
        annotations:
          summary: A worker holds a lease without progress. Find it with `gossipctl tenants` and `gossipctl shard list RUN`.
      - alert: GossipItemsUnowned
        expr: max by (job) (gossip_unowned_items - gossip_paused_items) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: No worker runs some items of a pool. List them with `gossipctl run failed POOL`.
      # The report of an item is missing for a moment when it moves to another worker.
      - alert: GossipItemsFailing
        expr: max by (job) (max_over_time(gossip_failing_items[1m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Some items of a pool keep failing. See why with `gossipctl run failed POOL`.
