# promtool test rules alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster with one election raises no alert
    interval: 1m
    input_series:
      - { series: 'up{job="gossip",instance="n1"}', values: 1x30 }
      - { series: 'up{job="other",instance="x"}', values: 0x30 }
      - { series: 'gossip_ready{job="gossip",instance="n1"}', values: 1x10 0 1x18 }
      - { series: 'gossip_raft_is_leader{job="gossip",instance="n1"}', values: 1x10 0 1x18 }
      - { series: 'gossip_raft_term{job="gossip",instance="n1"}', values: 2x10 3x19 }
      - { series: 'gossip_reload_failed{job="gossip",instance="n1",source="grants"}', values: 0x30 }
      - { series: 'gossip_certificate_expires_seconds{job="gossip",instance="n1"}', values: 1300000x30 }
      - { series: 'gossip_caller_certificate_expires_seconds{job="gossip",instance="n1"}', values: 1300000x30 }
      - { series: 'gossip_operations_total{job="gossip",instance="n1",operation="claim",outcome="OK"}', values: 0+100x30 }
      - { series: 'gossip_operations_total{job="gossip",instance="n1",operation="claim",outcome="OVERLOADED"}', values: 3x30 }
      - { series: 'gossip_store_write_seconds_bucket{job="gossip",instance="n1",le="0.1"}', values: 0+999x30 }
      - { series: 'gossip_store_write_seconds_bucket{job="gossip",instance="n1",le="1"}', values: 0+1000x30 }
      - { series: 'gossip_store_write_seconds_bucket{job="gossip",instance="n1",le="+Inf"}', values: 0+1000x30 }
      - { series: 'gossip_shards{job="gossip",instance="n1",status="parked"}', values: 0x30 }
      - { series: 'gossip_shards{job="gossip",instance="n1",status="active"}', values: 9x30 }
      - { series: 'gossip_oldest_cursor_seconds{job="gossip",instance="n1"}', values: 0+60x30 }
    promql_expr_test:
      - { eval_time: 30m, expr: 'count_over_time(ALERTS{alertstate="firing"}[20m])', exp_samples: [] }

  - name: each fault of a running node raises its alert
    interval: 1m
    input_series:
      - { series: 'up{job="gossip",instance="n1"}', values: 1x30 }
      - { series: 'gossip_ready{job="gossip",instance="n1"}', values: 0x30 }
      - { series: 'gossip_raft_is_leader{job="gossip",instance="n1"}', values: 1x30 }
      - { series: 'gossip_raft_term{job="gossip",instance="n1"}', values: 2+1x30 }
      - { series: 'gossip_reload_failed{job="gossip",instance="n1",source="grants"}', values: 1x30 }
      - { series: 'gossip_certificate_expires_seconds{job="gossip",instance="n1"}', values: 86400x30 }
      - { series: 'gossip_operations_total{job="gossip",instance="n1",operation="claim",outcome="OVERLOADED"}', values: 1+1x30 }
      - { series: 'gossip_store_write_seconds_bucket{job="gossip",instance="n1",le="0.1"}', values: 0+900x30 }
      - { series: 'gossip_store_write_seconds_bucket{job="gossip",instance="n1",le="1"}', values: 0+1000x30 }
      - { series: 'gossip_store_write_seconds_bucket{job="gossip",instance="n1",le="+Inf"}', values: 0+1000x30 }
      - { series: 'gossip_shards{job="gossip",instance="n1",status="parked"}', values: 1x30 }
      - { series: 'gossip_oldest_cursor_seconds{job="gossip",instance="n1"}', values: 3000+60x30 }
    promql_expr_test:
      - eval_time: 30m
        expr: &firing count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="GossipNodeNotReady"}', value: 1 }
          - { labels: '{alertname="GossipClusterUnavailable"}', value: 1 }
          - { labels: '{alertname="GossipReloadFailed"}', value: 1 }
          - { labels: '{alertname="GossipCertificateExpiring"}', value: 1 }
          - { labels: '{alertname="GossipFrequentElections"}', value: 1 }
          - { labels: '{alertname="GossipOverloaded"}', value: 1 }
          - { labels: '{alertname="GossipSlowDisk"}', value: 1 }
          - { labels: '{alertname="GossipShardsParked"}', value: 1 }
          - { labels: '{alertname="GossipWorkerStuck"}', value: 1 }

  - name: a caller's certificate raises its own alert until it is renewed
    interval: 1m
    input_series:
      - { series: 'gossip_certificate_expires_seconds{job="gossip",instance="n1"}', values: 31536000x20 }
      - { series: 'gossip_caller_certificate_expires_seconds{job="gossip",instance="n1"}', values: 86400x10 31536000x9 }
    promql_expr_test:
      - eval_time: 10m
        expr: &certificates count by (alertname) (ALERTS{alertname=~".*Certificate.*",alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="GossipCallerCertificateExpiring"}', value: 1 }
      - { eval_time: 11m, expr: *certificates, exp_samples: [] }

  - name: a single burst of overload is noticed, and a healthy cluster does not hide one that is down
    interval: 1m
    input_series:
      - { series: 'up{job="gossip-a",instance="n1"}', values: 1x30 }
      - { series: 'gossip_ready{job="gossip-a",instance="n1"}', values: 1x30 }
      - { series: 'gossip_raft_is_leader{job="gossip-a",instance="n1"}', values: 1x30 }
      - { series: 'gossip_operations_total{job="gossip-a",instance="n1",operation="claim",outcome="OVERLOADED"}', values: _x28 5x2 }
      - { series: 'gossip_raft_term{job="gossip-a",instance="n1"}', values: 2x30 }
      - { series: 'up{job="gossip-b",instance="n1"}', values: 0x30 }
      - { series: 'up{job="gossip-b",instance="n2"}', values: 0x30 }
    promql_expr_test:
      - eval_time: 30m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="GossipOverloaded"}', value: 1 }
          - { labels: '{alertname="GossipNodeDown"}', value: 2 }
          - { labels: '{alertname="GossipClusterUnavailable"}', value: 1 }

  - name: a missing scrape job is noticed
    interval: 1m
    input_series:
      - { series: 'up{job="other",instance="x"}', values: 1x30 }
    promql_expr_test:
      - eval_time: 30m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="GossipNotScraped"}', value: 1 }

  - name: a voter that stays unhealthy is noticed, but neither a restart nor the 0 of a follower
    interval: 1m
    input_series:
      - { series: 'gossip_voters{job="gossip-a",instance="n1"}', values: 3x30 }
      - { series: 'gossip_healthy_voters{job="gossip-a",instance="n1"}', values: 3x5 2x2 3x10 2x10 }
      - { series: 'gossip_voters{job="gossip-a",instance="n2"}', values: 3x30 }
      - { series: 'gossip_healthy_voters{job="gossip-a",instance="n2"}', values: 0x30 }
      - { series: 'gossip_voters{job="gossip-b",instance="n1"}', values: 5x30 }
      - { series: 'gossip_healthy_voters{job="gossip-b",instance="n1"}', values: 5x30 }
    promql_expr_test:
      - eval_time: 8m
        expr: count by (job) (ALERTS{alertname="GossipVotersUnhealthy",alertstate="firing"})
        exp_samples: []
      - eval_time: 30m
        expr: count by (job) (ALERTS{alertname="GossipVotersUnhealthy",alertstate="firing"})
        exp_samples:
          - { labels: '{job="gossip-a"}', value: 1 }

  - name: a node without data is noticed, but not one that loads its data or is down
    interval: 1m
    input_series:
      - { series: 'up{job="gossip",instance="lost"}', values: 1x30 }
      - { series: 'gossip_raft_term{job="gossip",instance="lost"}', values: 2x10 stale }
      - { series: 'up{job="gossip",instance="loads"}', values: 1x30 }
      - { series: 'gossip_raft_term{job="gossip",instance="loads"}', values: _x3 2x27 }
      - { series: 'up{job="gossip",instance="down"}', values: 0x30 }
      - { series: 'up{job="other",instance="x"}', values: 1x30 }
    promql_expr_test:
      - eval_time: 2m
        expr: count by (instance) (ALERTS{alertname="GossipNodeWithoutData",alertstate="firing"})
        exp_samples: []
      - eval_time: 30m
        expr: count by (instance) (ALERTS{alertname="GossipNodeWithoutData",alertstate="firing"})
        exp_samples:
          - { labels: '{instance="lost"}', value: 1 }

  - name: a vanished target or cluster is noticed, but not a new address or a removed node
    interval: 1m
    input_series:
      - { series: 'up{job="gossip-pending",instance="n1"}', values: 1x30 }
      - { series: 'up{job="gossip-pending",instance="n2"}', values: 1x10 stale }
      - { series: 'gossip_voters{job="gossip-pending",instance="n1"}', values: 2x30 }
      - { series: 'up{job="gossip-gone",instance="n1"}', values: 1x10 stale }
      - { series: 'up{job="gossip-moved",instance="n1"}', values: 1x30 }
      - { series: 'up{job="gossip-moved",instance="old"}', values: 1x10 stale }
      - { series: 'up{job="gossip-moved",instance="new"}', values: _x13 1x17 }
      - { series: 'gossip_voters{job="gossip-moved",instance="n1"}', values: 2x30 }
      - { series: 'up{job="gossip-shrunk",instance="n1"}', values: 1x30 }
      - { series: 'up{job="gossip-shrunk",instance="n2"}', values: 1x10 stale }
      - { series: 'gossip_voters{job="gossip-shrunk",instance="n1"}', values: 2x10 1x19 }
    promql_expr_test:
      - eval_time: 12m
        expr: count by (job) (ALERTS{alertname="GossipTargetMissing",alertstate="firing"})
        exp_samples: []
      - eval_time: 30m
        expr: count by (job) (ALERTS{alertname="GossipTargetMissing",alertstate="firing"})
        exp_samples:
          - { labels: '{job="gossip-pending"}', value: 1 }
          - { labels: '{job="gossip-gone"}', value: 1 }

  - name: first and further refusals are noticed, but not old ones after a failed scrape
    interval: 1m
    input_series:
      - { series: 'gossip_refused_callers_total{job="gossip-first",instance="n1",reason="UNAUTHENTICATED"}', values: _x55 4x5 }
      - { series: 'gossip_refused_callers_total{job="gossip-more",instance="n1",reason="FORBIDDEN"}', values: 4x54 5x5 }
      - { series: 'gossip_refused_callers_total{job="gossip-old",instance="n1",reason="FORBIDDEN"}', values: 4x42 stale _x3 4x13 }
    promql_expr_test:
      - eval_time: 40m
        expr: count by (job, reason) (ALERTS{alertname="GossipCallersRefused",alertstate="firing"})
        exp_samples: []
      - eval_time: 60m
        expr: count by (job, reason) (ALERTS{alertname="GossipCallersRefused",alertstate="firing"})
        exp_samples:
          - { labels: '{job="gossip-first",reason="UNAUTHENTICATED"}', value: 1 }
          - { labels: '{job="gossip-more",reason="FORBIDDEN"}', value: 1 }

  - name: low space is noticed only on a node's volume
    interval: 1m
    input_series:
      - { series: 'kubelet_volume_stats_available_bytes{persistentvolumeclaim="data-gossip-0"}', values: 16x10 14x19 }
      - { series: 'kubelet_volume_stats_capacity_bytes{persistentvolumeclaim="data-gossip-0"}', values: 100x30 }
      - { series: 'kubelet_volume_stats_available_bytes{persistentvolumeclaim="data-gossip-1"}', values: 16x30 }
      - { series: 'kubelet_volume_stats_capacity_bytes{persistentvolumeclaim="data-gossip-1"}', values: 100x30 }
      - { series: 'kubelet_volume_stats_available_bytes{persistentvolumeclaim="data-other-0"}', values: 1x30 }
      - { series: 'kubelet_volume_stats_capacity_bytes{persistentvolumeclaim="data-other-0"}', values: 100x30 }
    promql_expr_test:
      - eval_time: 10m
        expr: count by (persistentvolumeclaim) (ALERTS{alertname="GossipVolumeSpaceLow",alertstate="firing"})
        exp_samples: []
      - eval_time: 30m
        expr: count by (persistentvolumeclaim) (ALERTS{alertname="GossipVolumeSpaceLow",alertstate="firing"})
        exp_samples:
          - { labels: '{persistentvolumeclaim="data-gossip-0"}', value: 1 }

  - name: low space is noticed only on a node's disk, also after the node has stopped
    interval: 1m
    input_series:
      - { series: 'up{job="gossip",instance="a:9101"}', values: 0x30 }
      - { series: 'up{job="gossip",instance="b:9101"}', values: 1x30 }
      - { series: 'node_filesystem_avail_bytes{job="node",instance="a:9100",mountpoint="/"}', values: 16x10 14x19 }
      - { series: 'node_filesystem_size_bytes{job="node",instance="a:9100",mountpoint="/"}', values: 100x30 }
      - { series: 'node_filesystem_avail_bytes{job="node",instance="b:9100",mountpoint="/var/lib/gossip"}', values: 16x30 }
      - { series: 'node_filesystem_size_bytes{job="node",instance="b:9100",mountpoint="/var/lib/gossip"}', values: 100x30 }
      - { series: 'node_filesystem_avail_bytes{job="node",instance="b:9100",mountpoint="/boot"}', values: 1x30 }
      - { series: 'node_filesystem_size_bytes{job="node",instance="b:9100",mountpoint="/boot"}', values: 100x30 }
      - { series: 'node_filesystem_avail_bytes{job="node",instance="other:9100",mountpoint="/"}', values: 1x30 }
      - { series: 'node_filesystem_size_bytes{job="node",instance="other:9100",mountpoint="/"}', values: 100x30 }
    promql_expr_test:
      - eval_time: 10m
        expr: count by (host) (ALERTS{alertname="GossipDiskSpaceLow",alertstate="firing"})
        exp_samples: []
      - eval_time: 30m
        expr: count by (host) (ALERTS{alertname="GossipDiskSpaceLow",alertstate="firing"})
        exp_samples:
          - { labels: '{host="a"}', value: 1 }

  - name: a failed backup is noticed, also the first, but not a slow one
    interval: 1m
    input_series:
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="fails",cronjob="gossip-backup"}', values: 0x9 600x90 }
      - { series: 'kube_cronjob_status_last_successful_time{namespace="fails",cronjob="gossip-backup"}', values: 5x100 }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="never",cronjob="gossip-backup"}', values: _x10 600x90 }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="slow",cronjob="gossip-backup"}', values: 0x9 600x90 }
      - { series: 'kube_cronjob_status_last_successful_time{namespace="slow",cronjob="gossip-backup"}', values: 5x59 3600x40 }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="other",cronjob="other-backup"}', values: 600x100 }
    promql_expr_test:
      - eval_time: 59m
        expr: count by (namespace) (ALERTS{alertname="GossipBackupFailed",alertstate="firing"})
        exp_samples: []
      - eval_time: 90m
        expr: count by (namespace) (ALERTS{alertname="GossipBackupFailed",alertstate="firing"})
        exp_samples:
          - { labels: '{namespace="fails"}', value: 1 }
          - { labels: '{namespace="never"}', value: 1 }

  - name: a failed backup unit is noticed
    interval: 1m
    input_series:
      - { series: 'node_systemd_unit_state{name="gossip-backup.service",state="failed"}', values: 0x10 1x19 }
      - { series: 'node_systemd_unit_state{name="gossip-backup.service",state="inactive"}', values: 1x10 0x19 }
      - { series: 'node_systemd_unit_state{name="other.service",state="failed"}', values: 1x30 }
    promql_expr_test:
      - eval_time: 10m
        expr: count by (name) (ALERTS{alertname="GossipBackupUnitFailed",alertstate="firing"})
        exp_samples: []
      - eval_time: 30m
        expr: count by (name) (ALERTS{alertname="GossipBackupUnitFailed",alertstate="firing"})
        exp_samples:
          - { labels: '{name="gossip-backup.service"}', value: 1 }

  - name: a state near its quota is noticed, but not one without a quota
    interval: 1m
    input_series:
      - { series: 'gossip_state_bytes{job="gossip",namespace="full",instance="a"}', values: 79x9 81x20 }
      - { series: 'gossip_state_quota_bytes{job="gossip",namespace="full",instance="a"}', values: 100x30 }
      - { series: 'gossip_state_bytes{job="gossip",namespace="unlimited",instance="a"}', values: 900x30 }
      - { series: 'gossip_state_quota_bytes{job="gossip",namespace="unlimited",instance="a"}', values: Inf+0x30 }
      - { series: 'gossip_tenant_quota_ratio{job="gossip",namespace="full",instance="a"}', values: 0.79x9 0.81x20 }
    promql_expr_test:
      - eval_time: 12m
        expr: count by (namespace) (ALERTS{alertname=~"Gossip(State|Tenant)NearQuota",alertstate="firing"})
        exp_samples: []
      - eval_time: 20m
        expr: count by (namespace) (ALERTS{alertname=~"Gossip(State|Tenant)NearQuota",alertstate="firing"})
        exp_samples:
          - { labels: '{namespace="full"}', value: 2 }

  - name: the run and shard quotas warn from 80 %
    interval: 1m
    input_series:
      - { series: 'gossip_quota_ratio{job="runs",quota="runs_per_tenant"}', values: 0.79x9 0.8x20 }
      - { series: 'gossip_quota_ratio{job="shards",quota="shards_per_tenant"}', values: 0.79x9 0.8x20 }
    promql_expr_test:
      - eval_time: 12m
        expr: &near count by (alertname, job) (ALERTS{alertname=~"GossipTenantNear.*",alertstate="firing"})
        exp_samples: []
      - eval_time: 20m
        expr: *near
        exp_samples:
          - { labels: '{alertname="GossipTenantNearRunQuota",job="runs"}', value: 1 }
          - { labels: '{alertname="GossipTenantNearShardQuota",job="shards"}', value: 1 }

  - name: a node that is low on space or differs is named
    interval: 1m
    input_series:
      - { series: 'gossip_disk_free_bytes{job="gossip",instance="n1"}', values: 128x4 127x5 }
      - { series: 'gossip_disk_needed_bytes{job="gossip",instance="n1"}', values: 64x10 }
      - { series: 'gossip_state_differs{job="gossip",instance="n1"}', values: 0x10 }
      - { series: 'gossip_state_differs{job="gossip",instance="n2"}', values: 0x4 1x5 }
      - { series: 'gossip_state_disputed{job="gossip",instance="n3"}', values: 0x4 1x5 }
    promql_expr_test:
      - eval_time: 4m
        expr: &nodes count by (alertname, instance) (ALERTS{alertname=~"GossipNode.*",alertstate="firing"})
        exp_samples: []
      - eval_time: 6m
        expr: *nodes
        exp_samples:
          - { labels: '{alertname="GossipNodeLowOnSpace",instance="n1"}', value: 1 }
          - { labels: '{alertname="GossipNodeDiffers",instance="n2"}', value: 1 }
          - { labels: '{alertname="GossipNodesDisagree"}', value: 1 }

  - name: unowned and failing items are noticed, but not a move or a paused pool
    interval: 30s
    input_series:
      - { series: 'gossip_unowned_items{job="dead"}', values: 0x3 3x20 }
      - { series: 'gossip_paused_items{job="dead"}', values: 0x24 }
      - { series: 'gossip_unowned_items{job="paused"}', values: 3x24 }
      - { series: 'gossip_paused_items{job="paused"}', values: 3x24 }
      - { series: 'gossip_unowned_items{job="moving"}', values: 0x17 3x3 0x2 }
      - { series: 'gossip_paused_items{job="moving"}', values: 0x24 }
      - { series: 'gossip_failing_items{job="moving"}', values: 0x15 3x1 0x6 }
      - { series: 'gossip_failing_items{job="failing"}', values: 0x3 1x10 0 1x8 }
    promql_expr_test:
      - eval_time: 6m
        expr: count by (alertname, job) (ALERTS{alertname=~"GossipItems.*",alertstate="firing"})
        exp_samples: []
      - eval_time: 10m
        expr: count by (alertname, job) (ALERTS{alertname=~"GossipItems.*",alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="GossipItemsUnowned",job="dead"}', value: 1 }
          - { labels: '{alertname="GossipItemsFailing",job="failing"}', value: 1 }
