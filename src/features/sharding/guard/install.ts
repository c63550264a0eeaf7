/**
 * Installs the guard: row triggers that refuse a misplaced write in a transaction of a shard key.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { isHoldfastError, outcomeOf, StoreBusyError } from '../../../core/errors/errors.ts'
import { revokeDefaultGrants } from '../../../core/runtime/migrations/sql-target.ts'
import { planRecording } from '../broadcast/recording/recorder.ts'
import { ensureShardTables } from '../database/ownership.ts'
import type { Shard } from '../database/shard.ts'
import type { ShardMap, ShardSet } from '../map/shard-map.ts'
import { findLooseKeys } from '../resharding/rows/references.ts'
import { engines } from '../resharding/schema/schema.ts'
import { findRowLog } from '../row-log/log.ts'
import { guardTag } from './settings.ts'
import { planTriggers } from './triggers.ts'

/** Each failure may have held up the writers of a table for the lock timeout. */
const failuresMax = 3
const needsSuperForBinlog = 1419

const remedies = {
  postgres: 'start once as the owner of the tables',
  mysql: 'grant TRIGGER on the tables',
  sqlite: 'create them as ordinary tables',
}

/**
 * No trigger can be installed during a resharding, and without them a large busy key may never fit into its pause. So a
 * resharding waits for what another attempt can overcome, such as a lock on a table.
 */
export async function installGuardBeforeMove(
  set: ShardSet,
  map: ShardMap,
  shards: readonly Shard[],
): Promise<void> {
  // One at a time: a transaction across shards would deadlock with two waiting installs.
  for (const shard of shards) {
    await installGuardIn(set, map, shard).catch((cause: unknown) => {
      const subject = `the guard's triggers in "${shard.name}"`
      throw new StoreBusyError(`cannot install ${subject} yet: ${errorMessage(cause)}`, { cause })
    })
  }
}

export function warnUnguarded(set: ShardSet, shard: Shard, reason: string, remedy: string): void {
  const fields = { name: set.name, database: shard.name, reason, remedy }
  set.node.observer.event('shardGuardMissing', fields)
}

/**
 * On MySQL any INSERT or UPDATE trigger hides `LAST_INSERT_ID(expr)` from `insertId`, so shards of earlier releases must opt in. Triggers that
 * exist are kept, whatever the options of this process are, and also after the loss of the map.
 */
export async function isGuardFull(set: ShardSet, map: ShardMap, shard: Shard): Promise<boolean> {
  if (shard.dialect.name !== 'mysql' || set.guard || map.hasFullGuard) return true
  const { rows } = await shard.run(
    shard.sql(`SELECT 1 FROM information_schema.triggers WHERE event_object_schema = DATABASE()
      AND event_manipulation = 'UPDATE' AND trigger_name LIKE 'holdfast_guard_${guardTag(set)}%' LIMIT 1`),
  )
  return rows.length > 0
}

/** Throws what another attempt may overcome. @returns what the user must fix, of which it has warned. */
export async function installGuardIn(
  set: ShardSet,
  map: ShardMap,
  shard: Shard,
  signal?: AbortSignal,
): Promise<string | undefined> {
  if (set.guard === false) return undefined
  const { dialect } = shard
  function warn(reason: string, remedy: string): string {
    warnUnguarded(set, shard, reason, remedy)
    return `${reason}; ${remedy}`
  }
  function* readPlan(isFull: boolean) {
    const { readGuardedForeignKeys: read } = engines[dialect.name]
    const all = read ? yield* read(shard, set.tables) : []
    const foreignKeys = findLooseKeys(all, set.tables).sort((one, other) =>
      JSON.stringify(one) < JSON.stringify(other) ? -1 : 1,
    )
    const context = { set, map, dialect, foreignKeys, isFull }
    const guards = yield* planTriggers[dialect.name](shard, context)
    return [...guards.values(), ...(isFull ? (yield* planRecording(set, shard)).values() : [])]
  }
  try {
    // Shards of earlier releases lack the row log.
    const lacksLog = async () => (await shard.read(findRowLog(shard), signal)) === undefined
    if (map.owners.includes(shard.name) && (await lacksLog())) {
      await ensureShardTables(set.node, shard)
      if (set.broadcast.length > 0 && (await lacksLog())) {
        const remedy =
          'run "npx holdfast migrate", and grant SELECT, INSERT and DELETE on that table'
        warn('broadcasts copy whole tables without holdfast_shard_row', remedy)
      }
    }
    const plan = await shard.read(readPlan(await isGuardFull(set, map, shard)), signal)
    if (plan.length === 0) return undefined
    if (shard.database.migrate === false)
      return warn('its driver has migrate: false', 'start once without that option')
    // Triggers do not change while rows move.
    if (map.resharding !== undefined) throw new StoreBusyError('a resharding is under way')
    const failures: unknown[] = []
    for (const steps of plan) {
      await shard.write(steps, signal).catch((error: unknown) => failures.push(error))
      if (failures.length === failuresMax) break
    }
    await revokeDefaultGrants(set.node, {
      dialect: dialect.name,
      schema: shard.database.schema,
      run: shard.run,
    })
    if (failures.length > 0) throw failures[0]
    return undefined
  } catch (error) {
    const { errno } = ((isHoldfastError(error) && error.cause) || {}) as { errno?: number }
    if (errno === needsSuperForBinlog) {
      const remedy = 'set log_bin_trust_function_creators, or start once as a user with SUPER'
      return warn('binary logging restricts CREATE TRIGGER', remedy)
    }
    if (outcomeOf(error) === 'invalid') return warn(errorMessage(error), remedies[dialect.name])
    throw error
  }
}
