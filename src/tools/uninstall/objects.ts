/**
 * Tells Holdfast's objects from the user's. A name counts only if a release creates exactly it, so `holdfast_notes` is the user's.
 */
import type { SqlDialect } from '../../core/ports/transaction.ts'
import { ledger } from '../../core/runtime/migrations/sql-schema.ts'
import { migrations as sqliteBaseline } from '../../drivers/sqlite/migrations.ts'
import { joinedSchemas, storeSchemas } from '../migrations/catalogue.ts'
import type { SqlObject } from './catalog.ts'

/**
 * The functions and procedures of releases up to 0.6, without `holdfast_` and without the suffixes `_vN` and `_verified`. A process
 * never drops a routine, so a database may have them all. When a later release stops installing one, add it here.
 */
const releasedRoutines: readonly string[] = `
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

/** The triggers and functions of a followed table, with the id of its feed. */
export const feedObject: RegExp = /^holdfast_change_([\da-f]{16})(?:_[a-z_]+)?$/
/** Those of a set of shards, with its tag. */
export const guardObject: RegExp =
  /^holdfast_guard_(?:log_|copy_)?([\da-f]{8})(?:_[\da-f]+)*(?:_rows)?$/

/** On SQLite, the code that uses them creates them. */
const unlistedTables = [
  'peer',
  'name_owner',
  'backup_source',
  'cache',
  'cache_change',
  'search_bulk',
  'search_index',
  'search_shard',
]
const creation =
  /create (?:or replace |unlogged )?(table|sequence|function|procedure) (?:if not exists )?(holdfast_\w+)/gi

/** Each release gives a routine another digest or version. */
const withoutVersion = (name: string): string =>
  name.replace(/_[\da-f]{8}$/, '').replace(/(_v\d|_verified)+$/, '')

function statementsOf(dialect: SqlDialect): readonly unknown[] {
  const schemas = [
    ...storeSchemas[dialect],
    ...(dialect === 'mysql' ? storeSchemas.mariadb : []),
    ...Object.values(joinedSchemas),
  ]
  const statements = schemas.map(({ baseline, migrations, routines }) => [
    baseline[dialect],
    migrations.map((migration) => migration[dialect]),
    routines?.[dialect],
  ])
  return dialect === 'sqlite' ? [statements, sqliteBaseline] : statements
}

export class OwnNames {
  readonly #dialect: SqlDialect
  readonly #tables = new Set([ledger])
  readonly #routines = new Set(releasedRoutines.map((name) => `holdfast_${name}`))

  /** @param searchShards the ids of the shards of search indexes, which have tables of their own on SQLite. */
  constructor(dialect: SqlDialect, searchShards: readonly string[] = []) {
    this.#dialect = dialect
    for (const [, kind = '', name = ''] of JSON.stringify(statementsOf(dialect)).matchAll(
      creation,
    )) {
      if (/table|sequence/i.test(kind)) this.#tables.add(name)
      else this.#routines.add(withoutVersion(name))
    }
    if (dialect === 'postgres') this.#tables.add('holdfast_replication')
    if (dialect !== 'sqlite') return
    for (const name of unlistedTables) this.#tables.add(`holdfast_${name}`)
    for (const id of searchShards) {
      for (const suffix of ['', '_fts', '_rank', '_word', '_number'])
        this.#tables.add(`holdfast_search_${id}${suffix}`)
    }
  }

  /** Whatever its schema. */
  has(object: SqlObject): boolean {
    const { kind, name, table } = object
    if (kind === 'table' || kind === 'sequence') return this.#tables.has(name)
    if (kind === 'publication') return name === 'holdfast_outbox'
    if (kind === 'view') return false
    if (kind !== 'trigger') return isGenerated(name) || this.#routines.has(withoutVersion(name))
    return isGenerated(sourceName(this.#dialect, object)) || this.#tables.has(table)
  }

  /** The first name of Holdfast's in the text of a routine, view or trigger. */
  findIn(body: string): string | undefined {
    return body
      .toLowerCase()
      .match(/\bholdfast_\w+/g)
      ?.find((name) => this.#tables.has(name) || this.#routines.has(withoutVersion(name)))
  }
}

const isGenerated = (name: string): boolean => feedObject.test(name) || guardObject.test(name)

/** The name that says which feed or set of shards an object belongs to. */
export const sourceName = (dialect: SqlDialect, { kind, name, body }: SqlObject): string =>
  dialect === 'postgres' && kind === 'trigger' ? body : name
