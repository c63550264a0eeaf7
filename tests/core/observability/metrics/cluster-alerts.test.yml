# For `promtool test rules`: all is well for ten minutes, then everything goes wrong.
rule_files: [../../../../monitoring/cluster-alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'holdfast_cluster_has_leader{job="one",instance="a"}', values: 1x10 0x20 }
      - { series: 'holdfast_cluster_voters{job="one",instance="a"}', values: 3x30 }
      - { series: 'holdfast_cluster_reachable_voters{job="one",instance="a"}', values: 3x10 2x20 }
      - { series: 'holdfast_cluster_voters{job="five"}', values: 5x30 }
      - { series: 'holdfast_cluster_reachable_voters{job="five"}', values: 4x30 }
      - { series: 'holdfast_cluster_voters{job="alone"}', values: 1x30 }
      - { series: 'holdfast_cluster_reachable_voters{job="alone"}', values: 1x30 }
      - { series: 'holdfast_cluster_term{job="one",instance="b"}', values: 1x10 stale }
      - { series: 'up{job="one",instance="b"}', values: 1x10 0x20 }
      - { series: 'holdfast_cluster_commit_index{job="one",instance="a"}', values: 0+100x30 }
      - { series: 'holdfast_cluster_applied_index{job="one",instance="c"}', values: 0+100x9 900x20 }
      - { series: holdfast_cluster_disk_stalled, values: 0x10 1x20 }
      - { series: holdfast_cluster_leader_changes_total, values: 1x10 2+1x20 }
      - { series: holdfast_cluster_state_bytes, values: 80x10 81x20 }
      - { series: holdfast_cluster_state_quota_bytes, values: 100x30 }
      - { series: 'holdfast_events_total{event="clusterQuotaExceeded"}', values: 0x10 1+1x20 }
      - { series: 'holdfast_events_total{event="raftSnapshotNotSaved"}', values: 0x20 1x10 }
    promql_expr_test:
      - { eval_time: 10m, expr: ALERTS, exp_samples: [] }
      - eval_time: 25m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastClusterNoLeader"}', value: 1 }
          - { labels: '{alertname="HoldfastClusterAtRisk"}', value: 1 }
          - { labels: '{alertname="HoldfastClusterMemberDown"}', value: 2 }
          - { labels: '{alertname="HoldfastClusterMemberLagging"}', value: 1 }
          - { labels: '{alertname="HoldfastClusterDiskStalled"}', value: 1 }
          - { labels: '{alertname="HoldfastClusterLeaderChanges"}', value: 1 }
          - { labels: '{alertname="HoldfastClusterQuotaNear"}', value: 1 }
          - { labels: '{alertname="HoldfastClusterQuotaReached"}', value: 1 }
          - { labels: '{alertname="HoldfastClusterStorageFailing"}', value: 1 }
