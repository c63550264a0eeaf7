# For `promtool test rules`: all is well for ten minutes, then everything goes wrong.
rule_files: [../../../../monitoring/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'holdfast_queue_oldest_seconds{queue="orders"}', values: 60x10 61x20 }
      - { series: 'holdfast_topic_oldest_seconds{group="mail"}', values: 60x10 61x20 }
      - { series: 'holdfast_queue_messages{state="dead"}', values: 0x10 1x20 }
      - { series: 'holdfast_queue_messages{state="ready"}', values: 9x30 }
      - { series: 'holdfast_rpc_calls_served_total{service="pay"}', values: 0+1000x30 }
      - { series: 'holdfast_rpc_calls_failed_total{service="pay"}', values: 0+10x10 200+100x20 }
      - { series: 'holdfast_rpc_calls_failed_total{service="never-served"}', values: _x11 1+1x20 }
      - { series: holdfast_leases_lost_total, values: 0x20 1x10 }
      - { series: 'holdfast_event_loop_delay_seconds_bucket{le="0.256"}', values: 0+600x10 6000x20 }
      - { series: 'holdfast_event_loop_delay_seconds_bucket{le="0.512"}', values: 0+600x30 }
      - { series: 'holdfast_event_loop_delay_seconds_bucket{le="+Inf"}', values: 0+600x30 }
      - { series: holdfast_pool_waiting, values: 0x8 3x22 }
      - { series: holdfast_orphaned_branches_seen_total, values: 0x10 6+6x20 }
      - { series: holdfast_alert_raised, values: 0x10 1x20 }
      - { series: holdfast_metric_reads_failed_total, values: 0x10 1+1x20 }
      - { series: 'holdfast_process_resident_bytes{instance="order-1"}', values: 1x10 stale }
      - { series: 'up{instance="order-1"}', values: 1x10 0x20 }
      - { series: 'up{instance="not-holdfast"}', values: 0x30 }
    promql_expr_test:
      - { eval_time: 10m, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - eval_time: 25m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastQueueAging"}', value: 1 }
          - { labels: '{alertname="HoldfastBranchOrphaned"}', value: 1 }
          - { labels: '{alertname="HoldfastTopicLagging"}', value: 1 }
          - { labels: '{alertname="HoldfastDeadLetters"}', value: 1 }
          - { labels: '{alertname="HoldfastErrorBudgetBurning"}', value: 2 }
          - { labels: '{alertname="HoldfastLeaseLost"}', value: 1 }
          - { labels: '{alertname="HoldfastEventLoopSlow"}', value: 1 }
          - { labels: '{alertname="HoldfastPoolExhausted"}', value: 1 }
          - { labels: '{alertname="HoldfastAlertRaised"}', value: 1 }
          - { labels: '{alertname="HoldfastGaugesMissing"}', value: 1 }
          - { labels: '{alertname="HoldfastProcessDown"}', value: 1 }
          - { labels: '{alertname="HoldfastMetricsAbsent"}', value: 1 }

  - name: caches
    interval: 1m
    input_series:
      - { series: holdfast_process_resident_bytes, values: 1x50 }
      - { series: 'holdfast_cache_reads_total{cache="prices"}', values: 0+1000x50 }
      - { series: 'holdfast_cache_misses_total{cache="prices"}', values: 0+100x30 3500+500x19 }
      - { series: 'holdfast_cache_loads_total{cache="prices"}', values: 0+100x30 3500+500x19 }
      - { series: 'holdfast_cache_loads_failed_total{cache="prices"}', values: 0+1x30 80+50x19 }
      - { series: 'holdfast_cache_servers_failing{cache="prices"}', values: 0x30 1x19 }
      - { series: 'holdfast_cache_reads_total{cache="always-cold"}', values: 0+1000x50 }
      - { series: 'holdfast_cache_misses_total{cache="always-cold"}', values: 0+900x50 }
      - { series: 'holdfast_cache_reads_total{cache="idle"}', values: 7x50 }
      - { series: 'holdfast_cache_servers_failing{cache="idle"}', values: 1x50 }
    promql_expr_test:
      - { eval_time: 30m, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - eval_time: 45m
        expr: count by (alertname, cache) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastCacheServerFailing", cache="prices"}', value: 1 }
          - { labels: '{alertname="HoldfastCacheLoadsFailing", cache="prices"}', value: 1 }
          - { labels: '{alertname="HoldfastCacheHitRatioDropped", cache="prices"}', value: 1 }

  - name: jobs, workflows and schedules
    interval: 1m
    input_series:
      - { series: holdfast_process_resident_bytes, values: 1x90 }
      # The worker of `export` goes away. Those of `served` are in another service, and those of `unscraped` report nothing.
      - { series: 'holdfast_job_ready{job="web",name="export"}', values: 5x90 }
      - {
          series: 'holdfast_job_worker_concurrency{job="worker",name="export"}',
          values: 4x10 stale,
        }
      - { series: 'holdfast_job_in_flight{job="web",name="export"}', values: 0x90 }
      - { series: 'holdfast_job_paused{job="web",name="export"}', values: 0x90 }
      - { series: 'holdfast_job_oldest_seconds{job="web",name="export"}', values: 300x10 301x80 }
      - { series: 'holdfast_job_ready{job="web",name="served"}', values: 5x90 }
      - { series: 'holdfast_job_worker_concurrency{job="worker",name="served"}', values: 4x90 }
      - { series: 'holdfast_job_ready{job="web",name="unscraped"}', values: 5x90 }
      - { series: 'holdfast_job_in_flight{job="web",name="unscraped"}', values: 1x90 }
      - { series: 'holdfast_job_ready{job="web",name="idle"}', values: 0x90 }
      - { series: 'holdfast_job_ready{job="web",name="paused"}', values: 5x90 }
      - { series: 'holdfast_job_paused{job="web",name="paused"}', values: 1x90 }
      - { series: 'holdfast_job_oldest_seconds{job="web",name="paused"}', values: 900x90 }
      - { series: 'holdfast_jobs_ended_total{name="mail",status="completed"}', values: 0+100x90 }
      - {
          series: 'holdfast_jobs_ended_total{name="mail",status="failed"}',
          values: 0+5x10 100+50x20 1100x60,
        }
      - { series: 'holdfast_jobs_ended_total{name="nightly",status="failed"}', values: 0x15 1x75 }
      - {
          series: 'holdfast_workflows_ended_total{name="order",status="completed"}',
          values: 0+100x90,
        }
      - {
          series: 'holdfast_workflows_ended_total{name="order",status="failed"}',
          values: 0+5x10 100+50x20 1100x60,
        }
      - { series: 'holdfast_jobs{name="order",state="parked"}', values: 0x10 1x20 0x60 }
      - { series: 'holdfast_jobs{name="mail",state="failed"}', values: 9x90 }
      - { series: 'holdfast_schedule_lag_seconds_count{name="digest"}', values: 0+1x90 }
      - {
          series: 'holdfast_schedule_lag_seconds_sum{name="digest"}',
          values: 0+1x10 600+600x20 12600x60,
        }
      - { series: 'holdfast_job_leases_expired_total{name="mail"}', values: 0x20 1x70 }
      - { series: 'holdfast_events_total{event="jobLeaseLost"}', values: 0x20 1x70 }
      - { series: 'holdfast_events_total{event="scheduleBlocked"}', values: 0x10 2+2x20 42x60 }
      - { series: 'holdfast_events_total{event="scheduleSkipped"}', values: 0x20 1x70 }
      - { series: 'holdfast_events_total{event="scheduledRunFailed"}', values: 0x20 1x70 }
      - { series: 'holdfast_events_total{event="scheduledRunGivenUp"}', values: 0x20 1x70 }
      - { series: 'holdfast_events_total{event="jobAttemptFailed"}', values: 0+9x90 }
    promql_expr_test:
      - { eval_time: 10m, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - eval_time: 25m
        expr: count by (alertname, name, event) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastJobWorkersMissing", name="export"}', value: 1 }
          - { labels: '{alertname="HoldfastJobBacklogAging", name="export"}', value: 1 }
          - { labels: '{alertname="HoldfastJobsFailing", name="mail"}', value: 1 }
          - { labels: '{alertname="HoldfastJobsFailing", name="nightly"}', value: 1 }
          - { labels: '{alertname="HoldfastWorkflowsFailing", name="order"}', value: 1 }
          - { labels: '{alertname="HoldfastWorkflowsParked", name="order"}', value: 1 }
          - { labels: '{alertname="HoldfastJobLeasesExpired", name="mail"}', value: 1 }
          - { labels: '{alertname="HoldfastJobLeaseLost", event="jobLeaseLost"}', value: 1 }
          - { labels: '{alertname="HoldfastScheduleLate", name="digest"}', value: 1 }
          - { labels: '{alertname="HoldfastScheduleBlocked"}', value: 1 }
          - { labels: '{alertname="HoldfastScheduleFailed", event="scheduleSkipped"}', value: 1 }
          - { labels: '{alertname="HoldfastScheduleFailed", event="scheduledRunFailed"}', value: 1 }
          - {
              labels: '{alertname="HoldfastScheduleFailed", event="scheduledRunGivenUp"}',
              value: 1,
            }
      - eval_time: 70m
        expr: count by (alertname, name, event) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastJobWorkersMissing", name="export"}', value: 1 }
          - { labels: '{alertname="HoldfastJobBacklogAging", name="export"}', value: 1 }
          - { labels: '{alertname="HoldfastJobsPaused", name="paused"}', value: 1 }

  - name: the query of docs/operations/kubernetes.md for jobs
    interval: 1m
    input_series:
      - { series: 'holdfast_job_ready{namespace="shop",name="export",instance="a"}', values: 30 30 }
      - {
          series: 'holdfast_job_in_flight{namespace="shop",name="export",instance="a"}',
          values: 4 4,
        }
      - { series: 'holdfast_job_paused{namespace="shop",name="export",instance="a"}', values: 0 1 }
      - { series: 'holdfast_job_ready{namespace="shop",name="export",instance="b"}', values: 30 30 }
      - {
          series: 'holdfast_job_in_flight{namespace="shop",name="export",instance="b"}',
          values: 4 4,
        }
      - { series: 'holdfast_job_paused{namespace="shop",name="export",instance="b"}', values: 0 1 }
    promql_expr_test:
      - eval_time: 0m
        expr: &depth max(holdfast_job_ready{namespace="shop",name="export"} * (1 - holdfast_job_paused) + holdfast_job_in_flight)
        exp_samples: [{ labels: "{}", value: 34 }]
      - { eval_time: 1m, expr: *depth, exp_samples: [{ labels: "{}", value: 4 }] }

  # The process of `legacy` stops with an open transaction, and that of `idle` without one.
  - interval: 1m
    input_series:
      - { series: 'holdfast_transactions{job="shop",name="order",state="open"}', values: 5x60 }
      - {
          series: 'holdfast_transactions{job="shop",name="order",state="parked"}',
          values: 0x10 1x50,
        }
      - {
          series: 'holdfast_transactions{job="shop",name="order",state="failing"}',
          values: 0x7 1 1 0 1x50,
        }
      - {
          series: 'holdfast_transactions{job="shop",name="order",state="abandoned"}',
          values: 0x10 1x50,
        }
      - {
          series: 'holdfast_transaction_oldest_seconds{job="shop",name="order"}',
          values: 900x10 901x50,
        }
      - { series: 'holdfast_transactions_partial{job="shop"}', values: 0x10 1x50 }
      - {
          series: 'holdfast_transactions{job="legacy",name="refund",state="open"}',
          values: 1x10 stale,
        }
      - { series: 'holdfast_transactions_partial{job="legacy"}', values: 0x10 stale }
      - {
          series: 'holdfast_transactions{job="idle",name="signup",state="open"}',
          values: 1x5 0x4 stale,
        }
      - { series: 'holdfast_transactions_partial{job="idle"}', values: 0x10 stale }
      - { series: 'holdfast_branch_oldest_seconds{name="stock"}', values: 300x10 301x50 }
      - { series: 'holdfast_events_total{event="branchStillPrepared"}', values: 0x10 2+2x50 }
      - { series: holdfast_process_resident_bytes, values: 1x60 }
    promql_expr_test:
      - { eval_time: 10m, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - eval_time: 45m
        expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastTransactionsParked",name="order"}', value: 1 }
          - { labels: '{alertname="HoldfastTransactionsFailing",name="order"}', value: 1 }
          - { labels: '{alertname="HoldfastTransactionsOld",name="order"}', value: 1 }
          - { labels: '{alertname="HoldfastTransactionsAbandoned",name="order"}', value: 1 }
          - { labels: '{alertname="HoldfastTransactionsAbandoned",name="refund"}', value: 1 }
          - { labels: '{alertname="HoldfastTransactionsUnchecked"}', value: 1 }
          - { labels: '{alertname="HoldfastBranchStillTried",name="stock"}', value: 1 }
          - { labels: '{alertname="HoldfastBranchStillPrepared"}', value: 1 }

  - interval: 1m
    input_series:
      - { series: 'holdfast_outbox_oldest_seconds{outbox="events"}', values: 60x10 61x80 }
      - { series: 'holdfast_outbox_messages{outbox="events",state="waiting"}', values: 9x90 }
      - { series: 'holdfast_outbox_messages{outbox="events",state="dead"}', values: 0x10 1x80 }
      - { series: 'holdfast_unclaimed_work{kind="job",name="deployed"}', values: _x6 3x3 stale }
      - { series: 'holdfast_unclaimed_work{kind="job",name="renamed"}', values: _x11 3x80 }
      - { series: holdfast_unclaimed_partial, values: 0x10 1x80 }
      - { series: 'holdfast_circuit_state{policy="bank",state="open"}', values: 0x10 1x80 }
      - {
          series: 'holdfast_policy_rejected_total{policy="bank",rule="circuitBreaker"}',
          values: 0x10 9+9x80,
        }
      - { series: 'holdfast_circuit_state{policy="idle",state="half_open"}', values: 1x90 }
      - { series: 'holdfast_circuit_state{policy="held",state="open"}', values: 1x90 }
      - { series: 'holdfast_circuit_forced{policy="held"}', values: 1x90 }
      - {
          series: 'holdfast_policy_rejected_total{policy="bank",rule="bulkhead"}',
          values: 0+1x10 60+60x80,
        }
      - { series: 'holdfast_limiter_allowed_total{limiter="buying"}', values: 0+50x90 }
      - { series: 'holdfast_limiter_rejected_total{limiter="buying"}', values: 0+5x10 100+100x80 }
      - { series: holdfast_process_resident_bytes, values: 1x90 }
    promql_expr_test:
      - { eval_time: 10m, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - eval_time: 70m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="HoldfastOutboxAging"}', value: 1 }
          - { labels: '{alertname="HoldfastOutboxDeadLetters"}', value: 1 }
          - { labels: '{alertname="HoldfastWorkUnclaimed"}', value: 1 }
          - { labels: '{alertname="HoldfastWorkUnchecked"}', value: 1 }
          - { labels: '{alertname="HoldfastCircuitOpen"}', value: 1 }
          - { labels: '{alertname="HoldfastCircuitForced"}', value: 1 }
          - { labels: '{alertname="HoldfastPolicyRejecting"}', value: 1 }
          - { labels: '{alertname="HoldfastLimiterRejecting"}', value: 1 }
