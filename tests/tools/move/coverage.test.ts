/** A new table or family of Redis keys needs a decision: a move takes it, or leaves it for a reason. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { OwnNames } from '../../../src/tools/uninstall/objects.ts'

const source = fileURLToPath(new URL('../../../src', import.meta.url))

function findNames(folder: string, pattern: RegExp): string[] {
  const names = readdirSync(join(source, folder), { recursive: true, encoding: 'utf8' })
    .filter((file) => /\.(ts|sql|lua)$/.test(file))
    .flatMap((file) => [...readFileSync(join(source, folder, file), 'utf8').matchAll(pattern)])
  return [...new Set(names.map(([, name]) => name))].sort()
}

const listed = (fates: Record<string, string>) => Object.values(fates).join(' ').split(/\s+/).sort()

const tables = {
  'moved as jobs': `job job_name job_entry job_output job_output_value job_tag job_unique job_rate job_debounce job_linger
    job_pause job_padding`,
  'moved as queues': `queue queue_message queue_key queue_seen queue_ready queue_delayed queue_in_flight queue_lane
    queue_parked queue_dead`,
  'moved as logs': 'log log_entry log_partition log_group log_claim',
  'moved as records and rates':
    'record record_addition document document_value document_addition rate',
  'moved as markers': 'inbox effects answer sequence workflow_step',
  'moved as events': `event event_pending event_order event_head event_publisher projection projection_source
    projection_parked`,
  'moved as audit logs': 'audit audit_head',
  'moved as search indexes': 'search_index search_shard search_document',
  'refused while they have unsent messages': 'outbox half_message',
  'derived from what is moved': `event_snapshot search_word search_number search_bulk job_count job_correction job_epoch
    job_reserved job_removal job_sweep job_canary queue_position counter`,
  'held by running processes, and a move raises their tokens': `lease lease_holder lease_place lease_token lease_waiter
    advisory_lock registry registry_counter registry_entry registry_session job_lease job_announcement queue_consumer
    log_member peer`,
  'reported, and start empty': 'cache cache_change cache_space job_history',
  'belong to tables of the user, which a move does not copy': `fence branch change change_feed change_follower change_log
    shard shard_bucket shard_change shard_copied shard_row`,
  'describe the store itself': 'format database name_owner replication backup_source served_clock',
  'exist only during an upgrade': `upgrade_counter_space upgrade_guard upgrade_message upgrade_namespace
    upgrade_record`,
}

const keyFamilies = {
  moved: 'jobs queue log partition records rates',
  'held by running processes, and a move raises their tokens': 'lease redlock registry',
  'reported, and start empty': 'cache',
  'describe the store itself': 'format migrations move probe confirmed',
  'a channel, which stores nothing': 'wake',
}

test('every table is moved, or listed with a reason', () => {
  const created = findNames('', /create table (?:if not exists )?holdfast_(\w+)/gi)
  expect(created).toEqual(listed(tables))
})

test('every family of Redis keys is moved, or listed with a reason', () => {
  const used = findNames('drivers/redis', /(?:holdfast|namespace\)?\}):([a-z]+)/g)
  expect(used).toEqual(listed(keyFamilies))
})

test('every table is known to uninstall, except those of a Raft member or an upgrade', () => {
  const known = (['sqlite', 'postgres', 'mysql'] as const).map((dialect) => new OwnNames(dialect))
  const unknown = listed(tables).filter(
    (name) => !known.some((names) => names.findIn(`holdfast_${name}`)),
  )
  expect(unknown.filter((name) => !/^(upgrade_|served_clock$)/.test(name))).toEqual([])
})
