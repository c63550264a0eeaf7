/**
 * The functions and procedures of releases up to 0.6, without `holdfast_` and without the suffixes `_vN` and `_verified`. A process
 * never drops a routine, so a database may have them all. When a later release stops installing one, add it here.
 */
export const releasedRoutines: readonly string[] = `
  begin_job cache_claim cache_sweep cache_write job_add job_add_batch job_add_columns job_add_history job_add_in
  job_add_new job_add_successor job_admit job_advance job_advance_counts job_announce job_append job_apply_writes
  job_claim_unreported job_correct job_count_statuses job_declare job_delete_entries job_delete_expired
  job_delete_keys job_delete_output job_delete_rates job_delete_removals job_delete_unique job_exchange
  job_exchange_batch job_exchange_unless_paused job_expire_oldest job_find_holder job_get job_groups job_groups_in
  job_insert job_journal job_lease job_lease_from job_lease_group job_lease_round_robin job_lease_shares
  job_leases job_list job_list_tagged job_locate job_locate_all job_maintain job_maintain_from job_maintain_one
  job_merge_counts job_offer job_promote job_ranges job_read job_read_output job_reclaim job_reclaim_large
  job_remove_padding job_reserve job_restore_tag job_revive job_store_count job_survey job_survey_from
  job_sweep_orphans job_sweep_unique job_sync job_tag_entry job_take job_take_key job_take_shares job_tend
  job_trim job_write job_write_batch job_write_each job_write_extended job_write_one lease_acquire lease_arrival
  lease_attempt lease_dismiss_unfair lease_enqueue lease_evict lease_exchange lease_exchange_many lease_free_locks
  lease_has_priority lease_living lease_lock lease_ms lease_poll_ms lease_position lease_release lease_renew
  lease_share lease_step lease_sweep lease_take_locks lease_tell lease_turn lease_wake lease_withdraw
  lease_without lease_write log_append log_at log_attend log_commit log_declare log_delete_entries log_latest
  log_leave log_offset log_read log_release log_shift log_stats log_sweep outbox_notify queue_begin queue_cancel
  queue_cancel_and_forget queue_consumers queue_declare queue_discard queue_exchange queue_exchange_unless_paused
  queue_leave queue_locate queue_park queue_pause queue_publish queue_publish_checked queue_redrive queue_release
  queue_room queue_settle queue_tick queue_verify rate_apply rate_present rate_take record_add
  record_delete_expired record_put record_sweep record_take registry_close registry_delete registry_deregister
  registry_open registry_register registry_renew search_apply search_write`
  .trim()
  .split(/\s+/)
