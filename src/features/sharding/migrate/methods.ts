/** `migrate()` and `each()` of `shards`. */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  CapabilityMissingError,
  InvalidArgumentError,
  OutcomeUnknownError,
  StoreBusyError,
} from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireFunction,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkSignalOption } from '../../../core/options/signal-option.ts'
import type { RunningCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import type { OpenOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { ensureShardTables } from '../database/ownership.ts'
import { runSteps, type Shard, type Steps } from '../database/shard.ts'
import type { Router } from '../map/router.ts'
import { findMap, getShard, migratingNodes, type ShardSet } from '../map/shard-map.ts'
import { catalogOf } from '../query/query-catalog.ts'
import { abortable } from '../reads/abortable.ts'
import { sortedShards, typedError } from './connections.ts'
import { endHistory } from './history/end.ts'
import { migrate } from './migrate.ts'
import type { ShardMigrationOptions, ShardMigrations } from './types.ts'

const migrationNames = optionNames<ShardMigrationOptions>({
  id: true,
  database: true,
  discardUnfinished: true,
  signal: true,
})

const reshardingError = ({ name }: ShardSet) =>
  new StoreBusyError(`a resharding of "${name}" is under way; wait for its end, or cancel it`)

/** A mover updates this row before it touches any other, so the lock keeps it waiting until the transaction ends. */
function* lockVersion(
  set: ShardSet,
  { sql, scope, dialect }: Shard,
  expected?: number,
): Steps<number> {
  const lock = { postgres: 'FOR SHARE', mysql: 'LOCK IN SHARE MODE', sqlite: '' }[dialect.name]
  const [row] = (yield sql(
    `SELECT version, moving FROM holdfast_shard WHERE scope = ? ${lock}`,
    scope,
  )).rows
  const version = Number(row?.version ?? 0)
  if (Number(row?.moving) === 1 || version !== (expected ?? version)) throw reshardingError(set)
  return version
}

/**
 * Runs the work in one transaction of each database, one after another. It first notes each database's version of the buckets,
 * and each transaction fails if that has changed. Otherwise a moving row could meet the work twice, or never.
 */
async function inEachDatabase<Result>(
  set: ShardSet,
  work: (tx: unknown, shard: Shard) => Result | Promise<Result>,
  signal: AbortSignal | undefined,
) {
  for (const shard of set.shards.values())
    await abortable(set, signal, () => ensureShardTables(set.node, shard))
  await abortable(set, signal, () => endHistory(set, signal))
  const versions = new Map<Shard, number>()
  for (const shard of sortedShards(set))
    versions.set(shard, await shard.write(lockVersion(set, shard), signal))
  const map = (await abortable(set, signal, () => findMap(set)))?.map
  if (map?.resharding !== undefined) throw reshardingError(set)
  for (const name of new Set(map?.owners)) getShard(set, name)
  const results: Record<string, Result> = {}
  for (const [shard, version] of versions) {
    const checked = (tx: unknown) => {
      const locked = runSteps(shard.dialect, tx, lockVersion(set, shard, version))
      // SQLite's transactions are synchronous.
      return locked instanceof Promise ? locked.then(() => work(tx, shard)) : work(tx, shard)
    }
    results[shard.name] = await shard.database
      .transaction(checked, signal && { signal })
      .finally(shard.replicas?.noteWrite)
      .catch((cause: unknown) => {
        const committedIn = Object.keys(results).join(', ')
        if (committedIn === '') throw cause
        throw new OutcomeUnknownError(
          `each() has committed in ${committedIn}, and failed in ${shard.name}: ${errorMessage(cause)}`,
          { cause, details: { committedIn } },
        )
      })
  }
  return results
}

export function migrationMethods<Tx>(
  set: ShardSet,
  open: OpenOnce<Router>,
  call: RunningCalls['run'],
): ShardMigrations<Tx> {
  const subject = `a call of the shards "${set.name}"`
  const invalidate = () => open.current && catalogOf(open.current).invalidate()
  function tables(name: string): readonly string[] {
    requireOneOf('table', name, [...set.logicalTables.keys(), ...set.broadcast])
    return [...(set.tableShards.get(name)?.names ?? [name])]
  }
  return {
    async migrate(sql, options) {
      if (typeof sql !== 'string')
        throw new InvalidArgumentError(`sql is ${shownValue(sql)}; expected a string`)
      requireOptions('options', options)
      checkOptionNames(set.node, subject, options, migrationNames)
      const { id, database, discardUnfinished = false } = options ?? {}
      if (id !== undefined) requireText('id', id, 200)
      if (database !== undefined) requireOneOf('database', database, [...set.shards.keys()])
      requireBoolean('discardUnfinished', discardUnfinished)
      migratingNodes.add(set.node)
      if (sortedShards(set)[0]?.dialect.name === 'sqlite')
        throw new CapabilityMissingError(
          'migrate() needs Postgres, MySQL or MariaDB; on SQLite, run the DDL with each()',
        )
      await call(() => migrate(set, sql, options))
        .catch((error: unknown) => Promise.reject(typedError(error)))
        .finally(invalidate)
    },
    async each(work, options) {
      requireFunction('work', work)
      requireOptions('options', options)
      checkSignalOption(set.node, subject, options)
      migratingNodes.add(set.node)
      return call(() =>
        inEachDatabase(set, (tx, { name }) => work(tx as Tx, { name, tables }), options?.signal),
      ).finally(invalidate)
    },
  }
}
