# Alerting rules for Prometheus, over the metrics of `prometheus(registry)`. Copy them, and fit the numbers to your promises.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastQueueAging
        expr: max by (job, queue) (holdfast_queue_oldest_seconds) > 60
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: A message of {{ $labels.queue }} has waited for more than a minute. Look at its consumers.

      - alert: HoldfastTopicLagging
        expr: max by (job, group) (holdfast_topic_oldest_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The group {{ $labels.group }} is more than a minute behind.

      - alert: HoldfastTopicUnread
        expr: sum by (job, event) (increase(holdfast_events_total{event=~"groupBehind|groupRewound|entriesMissed"}[2h])) > 0
        labels: { severity: warning }
        annotations:
          summary: A consumer group does not read its topic, or has lost messages. Search the log for {{ $labels.event }}.

      - alert: HoldfastDeadLetters
        expr: max by (job, queue) (holdfast_queue_messages{state="dead"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The queue {{ $labels.queue }} has dead letters, which hold back their keys. Fix the cause, then redrive them.

      - alert: HoldfastOutboxAging
        expr: max by (job, outbox) (holdfast_outbox_oldest_seconds) > 60
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: A message of the outbox {{ $labels.outbox }} has been unsent for more than a minute. Search the log for outboxBlocked.

      - alert: HoldfastOutboxDeadLetters
        expr: max by (job, outbox) (holdfast_outbox_messages{state="dead"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The outbox {{ $labels.outbox }} has dead letters, which hold back their keys. Fix the cause, then redrive them.

      # Every process reports all that is in its stores, also the work of other services. `for` outlasts a deploy.
      - alert: HoldfastWorkUnclaimed
        expr: max by (kind, name) (holdfast_unclaimed_work) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: No process serves the {{ $labels.kind }} {{ $labels.name }}, which has due work. Was it renamed or removed?

      - alert: HoldfastWorkUnchecked
        expr: max by (job) (holdfast_unclaimed_partial) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The check for unclaimed work fails, so its alert may not fire. Search the log for unclaimedWorkNotChecked.

      # Workers may be scraped under another `job` than the processes that begin jobs, so only the name is matched.
      - alert: HoldfastJobWorkersMissing
        expr: |
          max by (job, name) (holdfast_job_ready) > 0
            unless on (name) holdfast_job_worker_concurrency
            unless on (name) holdfast_job_in_flight > 0
            unless on (name) holdfast_job_paused == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Jobs or runs of {{ $labels.name }} are ready, and no process has a worker for them.

      - alert: HoldfastJobBacklogAging
        expr: max by (job, name) (holdfast_job_oldest_seconds unless holdfast_job_paused == 1) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A job or run of {{ $labels.name }} has been ready for more than five minutes. Add workers, or raise its limits.

      - alert: HoldfastJobsPaused
        expr: max by (job, name) (holdfast_job_ready and holdfast_job_paused == 1) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The name {{ $labels.name }} has been paused for an hour while work is ready.

      - alert: HoldfastJobsFailing
        expr: |
          sum by (job, name) (increase(holdfast_jobs_ended_total{status="failed"}[15m]))
            / sum by (job, name) (increase(holdfast_jobs_ended_total[15m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: More than 5 % of the jobs of {{ $labels.name }} fail permanently. List them with `holdfast work list`.

      - alert: HoldfastWorkflowsFailing
        expr: |
          sum by (job, name) (increase(holdfast_workflows_ended_total{status="failed"}[15m]))
            / sum by (job, name) (increase(holdfast_workflows_ended_total[15m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: More than 5 % of the runs of {{ $labels.name }} fail permanently. List them with `holdfast work list`.

      - alert: HoldfastWorkflowsParked
        expr: max by (job, name) (holdfast_jobs{state="parked"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Runs of {{ $labels.name }} are parked. They need an operator, or code that fits their history.

      - alert: HoldfastJobLeasesExpired
        expr: sum by (job, name) (increase(holdfast_job_leases_expired_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: Work of {{ $labels.name }} was taken over from a worker that crashed or stalled. Look for restarts and memory limits.

      - alert: HoldfastJobLeaseLost
        expr: increase(holdfast_events_total{event="jobLeaseLost"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: A worker in {{ $labels.instance }} lost the lease of a job, which may run twice. Look for a long pause or a slow engine.

      - alert: HoldfastScheduleLate
        expr: |
          sum by (job, name) (increase(holdfast_schedule_lag_seconds_sum[15m]))
            / sum by (job, name) (increase(holdfast_schedule_lag_seconds_count[15m])) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The schedules {{ $labels.name }} begin their jobs more than a minute late on average.

      - alert: HoldfastScheduleBlocked
        expr: sum by (job) (increase(holdfast_events_total{event="scheduleBlocked"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A schedule is overdue, because its previous job has not ended. The log names it.

      - alert: HoldfastScheduleFailed
        expr: sum by (job, event) (increase(holdfast_events_total{event=~"scheduleSkipped|scheduledRunFailed|scheduledRunGivenUp"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: A due time of a schedule failed and is not retried. Search the log for {{ $labels.event }}.

      - alert: HoldfastErrorBudgetBurning
        expr: |
          sum by (job, service) (rate(holdfast_rpc_calls_failed_total[1h]))
            > 0.0144 * (sum by (job, service) (rate(holdfast_rpc_calls_served_total[1h]))
              or 0 * sum by (job, service) (rate(holdfast_rpc_calls_failed_total[1h])))
          and
          sum by (job, service) (rate(holdfast_rpc_calls_failed_total[5m]))
            > 0.0144 * (sum by (job, service) (rate(holdfast_rpc_calls_served_total[5m]))
              or 0 * sum by (job, service) (rate(holdfast_rpc_calls_failed_total[5m])))
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The handlers of {{ $labels.service }} fail 14 times as often as an objective of 99.9 % allows.

      # Half-open counts too, because a circuit that keeps failing its probes alternates. An idle one stays half-open, and rejects nothing.
      - alert: HoldfastCircuitOpen
        expr: |
          max by (job, policy) (holdfast_circuit_state{state!="closed"} unless on (job, instance, policy) holdfast_circuit_forced == 1) > 0
            and sum by (job, policy) (increase(holdfast_policy_rejected_total{rule="circuitBreaker"}[2m])) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The circuit of the policy {{ $labels.policy }} is open, and rejects calls. Look at the service behind it.

      - alert: HoldfastCircuitForced
        expr: max by (job, policy) (holdfast_circuit_forced) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: A dynamic rule has held the circuit of the policy {{ $labels.policy }} for an hour. List it with `holdfast rules list`.

      - alert: HoldfastPolicyRejecting
        expr: sum by (job, policy, rule) (rate(holdfast_policy_rejected_total{rule!~"circuitBreaker|forcedOpen"}[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.rule }} of the policy {{ $labels.policy }} keeps rejecting calls. The service is slow, or the limit too low.

      - alert: HoldfastLimiterRejecting
        expr: |
          sum by (job, limiter) (rate(holdfast_limiter_rejected_total[5m]))
            > (sum by (job, limiter) (rate(holdfast_limiter_allowed_total[5m]))
              or 0 * sum by (job, limiter) (rate(holdfast_limiter_rejected_total[5m])))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The limiter {{ $labels.limiter }} rejects most calls. Look for an abusive client, a limit that is too low, or an outage of its engine.

      - alert: HoldfastLeaseLost
        expr: increase(holdfast_leases_lost_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: The process {{ $labels.instance }} lost a lease. Look for a long pause or a slow engine.

      - alert: HoldfastEventLoopSlow
        expr: histogram_quantile(0.99, rate(holdfast_event_loop_delay_seconds_bucket[5m])) > 0.256
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The event loop of {{ $labels.instance }} keeps callers waiting. Record a profile.

      - alert: HoldfastPoolExhausted
        expr: holdfast_pool_waiting > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Callers in {{ $labels.instance }} wait for connections to {{ $labels.pool }}.

      # Every process that runs transactions counts all that are in its store, also those of other services.
      - alert: HoldfastTransactionsParked
        expr: max by (name) (holdfast_transactions{state="parked"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Transactions of {{ $labels.name }} are parked. List them with `holdfast transactions list --status parked`.

      - alert: HoldfastTransactionsFailing
        expr: max by (name) (holdfast_transactions{state="failing"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A step of {{ $labels.name }} keeps failing. Read its error with `holdfast transactions list --status failing`.

      - alert: HoldfastTransactionsOld
        expr: max by (name) (holdfast_transaction_oldest_seconds) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A transaction of {{ $labels.name }} has been running for more than 15 minutes.

      # The second line fires if the last process that counted them is gone too.
      - alert: HoldfastTransactionsAbandoned
        expr: |
          max by (name) (holdfast_transactions{state="abandoned"}) > 0
          or max by (name) (last_over_time(holdfast_transactions{state="open"}[6h]) > 0 unless on (job) holdfast_transactions_partial)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: No process works on unfinished transactions of {{ $labels.name }}. Start one that defines them.

      - alert: HoldfastTransactionsUnchecked
        expr: max by (job) (holdfast_transactions_partial) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Some unfinished transactions are not counted, so their alerts may not fire. There are over 1,000, or one cannot be read.

      - alert: HoldfastBranchStillTried
        expr: max by (job, name) (holdfast_branch_oldest_seconds) > 300
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: A try of {{ $labels.name }} has got neither a confirm nor a cancel. List it with `holdfast work list branch {{ $labels.name }}`.

      - alert: HoldfastBranchStillPrepared
        expr: sum by (job) (increase(holdfast_events_total{event="branchStillPrepared"}[3m])) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: An XA branch holds its locks and has got no decision. List it with `holdfast transactions branches`.

      - alert: HoldfastBranchOrphaned
        expr: sum by (job, name) (increase(holdfast_orphaned_branches_seen_total[5m])) > 0
        labels: { severity: critical }
        annotations:
          summary: A database of {{ $labels.name }} has a prepared branch that no record owns. List it with `holdfast transactions branches`.

      # Only reads close a circuit, so that of an idle cache says nothing about the server.
      - alert: HoldfastCacheServerFailing
        expr: max by (job, cache) (holdfast_cache_servers_failing and rate(holdfast_cache_reads_total[2m]) > 0) > 0
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: The cache {{ $labels.cache }} bypasses a server, so more reads reach its source. The console names the server.

      - alert: HoldfastCacheLoadsFailing
        expr: |
          sum by (job, cache) (rate(holdfast_cache_loads_failed_total[5m]))
            > 0.05 * sum by (job, cache) (rate(holdfast_cache_loads_total[5m]))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: More than 5 % of the loads of the cache {{ $labels.cache }} fail or time out. Look at its source.

      # A good hit ratio differs from cache to cache, so each is compared with its own past.
      - alert: HoldfastCacheHitRatioDropped
        expr: |
          sum by (job, cache) (rate(holdfast_cache_misses_total[5m])) / (sum by (job, cache) (rate(holdfast_cache_reads_total[5m])) > 1)
            > 0.2 + sum by (job, cache) (rate(holdfast_cache_misses_total[6h] offset 15m)) / sum by (job, cache) (rate(holdfast_cache_reads_total[6h] offset 15m))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The hit ratio of the cache {{ $labels.cache }} has dropped by over 20 points. Look for a full or flushed server.

      - alert: HoldfastAlertRaised
        expr: max by (job, alert) (holdfast_alert_raised) > 0
        labels: { severity: warning }
        annotations:
          summary: The program has raised its alert {{ $labels.alert }}.

      - alert: HoldfastGaugesMissing
        expr: increase(holdfast_metric_reads_failed_total[3m]) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The process {{ $labels.instance }} cannot read its queues, topics, jobs or transactions, so their alerts cannot fire.

      - alert: HoldfastProcessDown
        expr: up == 0 and on (job, instance) last_over_time(holdfast_process_resident_bytes[1d])
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The process {{ $labels.instance }} does not answer scrapes.

      - alert: HoldfastMetricsAbsent
        expr: absent(holdfast_process_resident_bytes)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: No process gives metrics of Holdfast.
