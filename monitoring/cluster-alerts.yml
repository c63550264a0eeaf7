# Alerting rules for Prometheus, over the metrics of `holdfast cluster start --monitor`. Scrape each cluster under a `job` of its own.
groups:
  - name: holdfast-cluster
    rules:
      - alert: HoldfastClusterNoLeader
        expr: max by (job) (holdfast_cluster_has_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The cluster {{ $labels.job }} has no leader, and serves no calls. Start its members, or recover from a lost majority.

      - alert: HoldfastClusterAtRisk
        expr: |
          holdfast_cluster_reachable_voters - 1 <= holdfast_cluster_voters / 2
            and holdfast_cluster_voters > 1
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: One more failure stops the cluster {{ $labels.job }}. Run `holdfast cluster status`.

      - alert: HoldfastClusterMemberDown
        expr: |
          holdfast_cluster_has_leader == 0
            or up == 0 and on (job, instance) last_over_time(holdfast_cluster_term[1d])
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The member {{ $labels.instance }} is down, or cut off from its leader.

      - alert: HoldfastClusterMemberLagging
        expr: max by (job) (holdfast_cluster_commit_index offset 2m) > on (job) group_right holdfast_cluster_applied_index
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The member {{ $labels.instance }} is more than two minutes behind.

      - alert: HoldfastClusterDiskStalled
        expr: holdfast_cluster_disk_stalled == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} does not finish a write. Check its volume, or replace the member.

      - alert: HoldfastClusterLeaderChanges
        expr: min by (job) (increase(holdfast_cluster_leader_changes_total[15m])) > 5
        labels: { severity: warning }
        annotations:
          summary: The cluster {{ $labels.job }} changes its leader often. Look for pauses and slow disks, or raise --election-ms.

      - alert: HoldfastClusterQuotaNear
        expr: max by (job) (holdfast_cluster_state_bytes / holdfast_cluster_state_quota_bytes) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The state of {{ $labels.job }} takes more than 80 % of its quota.

      - alert: HoldfastClusterQuotaReached
        expr: sum by (job) (increase(holdfast_events_total{event="clusterQuotaExceeded"}[5m])) > 0
        labels: { severity: critical }
        annotations:
          summary: The cluster {{ $labels.job }} refuses writes. Delete records, or raise --state-bytes-max.

      - alert: HoldfastClusterStorageFailing
        expr: increase(holdfast_events_total{event=~"raftSnapshotNotSaved|raftFollowerLostEntries"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: Search the log of {{ $labels.instance }} for the cause of {{ $labels.event }}.
