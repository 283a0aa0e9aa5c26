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

  - name: a single burst of overload is noticed, and a healthy cluster does not hide one that is down
    interval: 1m
    input_series:
      - { series: 'up{job="gossip-a",instance="n1"}', values: 1x30 }
      - { series: 'gossip_ready{job="gossip-a",instance="n1"}', values: 1x30 }
      - { series: 'gossip_raft_is_leader{job="gossip-a",instance="n1"}', values: 1x30 }
      - { series: 'gossip_operations_total{job="gossip-a",instance="n1",operation="claim",outcome="OVERLOADED"}', values: _x28 5x2 }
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
