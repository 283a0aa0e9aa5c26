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
          summary: The node has no leader, is behind, or its certificate has expired.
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
      - alert: GossipReloadFailed
        expr: gossip_reload_failed == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The node cannot reload its {{ $labels.source }}, so a revocation may not be in effect.
      - alert: GossipCertificateExpiring
        expr: gossip_certificate_expires_seconds < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: The certificate of the node or its CA expires within 14 days.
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
