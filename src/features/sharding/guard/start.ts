/**
 * What each process checks in the databases before it uses the shards. A database that is down does not fail the start.
 */
import { errorFields, errorMessage } from '../../../core/errors/describe-error.ts'
import { CapabilityMissingError, ConfigurationError } from '../../../core/errors/errors.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../core/runtime/lifecycle/retry-loop.ts'
import { advanceSequences } from '../../../core/runtime/migrations/sql-target.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { adoptBroadcast } from '../broadcast/membership.ts'
import { readSchemaCatalog, type SchemaCatalog } from '../check/catalog/catalog.ts'
import { reportFindings, requireNoSilentErrors, schemaFindings } from '../check/check.ts'
import { readKeyKinds, type Tables } from '../database/catalog.ts'
import { readHoldings, shardSchema } from '../database/ownership.ts'
import { createShard, type Shard } from '../database/shard.ts'
import type { KeyKind } from '../map/shard-key.ts'
import {
  migratingNodes,
  openMap,
  ownerShards,
  type ShardSet,
  type StoredMap,
  writeMap,
} from '../map/shard-map.ts'
import { warnIfUnfinished } from '../migrate/recovery.ts'
import { rememberCounters } from './counters.ts'
import { installGuardIn, isGuardFull, warnUnguarded } from './install.ts'
import { localIndexes, readUniqueness, repeatingCounters, type Uniqueness } from './uniqueness.ts'

/** The longest that a silent database delays the start. */
const probeMs = 10_000
const backoff = { baseMs: 1_000, capMs: 60_000 }

/** @throws {ConfigurationError} a database has lost its buckets. */
export async function openShards(set: ShardSet, signal: AbortSignal): Promise<StoredMap> {
  const { node, name } = set
  const stored = await adoptBroadcast(set).catch(async (error: unknown) => {
    // It may be why a table is missing.
    if (error instanceof ConfigurationError) await warnIfUnfinished(set)
    throw error
  })
  const { map } = stored
  const partlyGuarded: string[] = []
  const catalogs = new Map<string, SchemaCatalog>()
  const inspected = await Promise.all(
    [...set.shards.values()].map(async (shard) => {
      const probe = createShard(shard, node.runtime.timers, Math.min(probeMs, set.timeoutMs))
      const { dialect, schema } = shard.database
      try {
        if (map.owners.includes(shard.name)) await readHoldings(probe)
        else await probe.run(probe.sql('SELECT 1'))
        await advanceSequences(node, { dialect, schema, run: probe.run }, shardSchema)
        requireGuard(set, shard, await installGuardIn(set, map, shard, signal))
        if (set.guard !== false && !(await isGuardFull(set, map, shard)))
          partlyGuarded.push(shard.name)
        return [[shard.name, await inspect(set, shard, probe, catalogs, signal)] as const]
      } catch (error) {
        if (error instanceof ConfigurationError || error instanceof CapabilityMissingError)
          throw error
        if (set.guard !== false && !signal.aborted) installLater(set, shard, error, signal)
        return []
      }
    }),
  )
  const answers = new Map(inspected.flat())
  // Shards of earlier releases only get the warning.
  if (map.hasFullGuard && set.guard !== false) requireNoPeriodKeys(set, [...answers.values()])
  rememberCounters(set, answers)
  for (const problem of repeatingCounters(set, [...answers.values()]).values())
    node.observer.event('shardUniquenessLimited', { name, problem })
  const checked = [...set.shards.keys()].flatMap((database) => catalogs.get(database) ?? [])
  const findings = schemaFindings(set, checked)
  reportFindings(set, findings)
  // A migration may be the remedy.
  if (new Set(map.owners).size > 1 && !migratingNodes.has(node))
    requireNoSilentErrors(set, findings)
  if (partlyGuarded.length > 0) {
    node.observer.event('shardGuardMissing', {
      name,
      database: partlyGuarded.sort().join('", "'),
      reason:
        'for INSERT and UPDATE: their triggers would make insertId 0 after LAST_INSERT_ID(expr), on every connection',
      remedy: 'read that value with SELECT LAST_INSERT_ID() if you use it, then set guard: true',
    })
  }
  // A database that is down must not delay the start again.
  if (inspected.some(({ length }) => length === 0)) return stored
  await warnIfUnfinished(set)
  return adoptBinaryCollations(set, stored)
}

/** Without the guard, a write under the wrong key is lost to later queries. @throws {ConfigurationError} */
function requireGuard(set: ShardSet, shard: Shard, obstacle: string | undefined): void {
  const canMisplace = set.shards.size > 1 || set.tableShards.size > 0
  if (obstacle === undefined || !canMisplace || set.accept?.includes('missing-guard')) return
  throw new ConfigurationError(
    `the guard of the shards "${set.name}" is missing in "${shard.name}": ${obstacle}. If it is installed or you write only through pool(), set accept: ['missing-guard']`,
  )
}

/** Adds the database to `catalogs` if it can. A start needs only its unique indexes, so another failure is a warning. */
async function inspect(
  set: ShardSet,
  shard: Shard,
  probe: Shard,
  catalogs: Map<string, SchemaCatalog>,
  signal: AbortSignal,
): Promise<Uniqueness> {
  try {
    const catalog = await probe.read(readSchemaCatalog(set, shard), signal)
    catalogs.set(shard.name, catalog)
    return catalog
  } catch (error) {
    if (signal.aborted) throw error
    const fields = { name: set.name, database: shard.name, ...errorFields(error) }
    set.node.observer.event('shardSchemaUnchecked', fields)
    return shard.read(readUniqueness(shard, set.tables), signal)
  }
}

/** The pool looks for conflicts in other shards only on Postgres. @throws {ConfigurationError} */
function requireNoPeriodKeys(set: ShardSet, all: readonly Uniqueness[]): void {
  const key = localIndexes(set, all).find(({ isExclusion }) => isExclusion)
  if (key === undefined || [...set.shards.values()][0]?.dialect.name !== 'mysql') return
  throw new ConfigurationError(
    `the key ${key.subject} would accept overlaps in different shards; add ${key.missing} to it, or do not shard the table. With guard: false this is a warning`,
  )
}

function installLater(set: ShardSet, shard: Shard, error: unknown, signal: AbortSignal): void {
  const { runtime } = set.node
  warnUnguarded(set, shard, errorMessage(error), 'this process keeps trying')
  const task = `guard of the shards "${set.name}" in "${shard.name}"`
  const outage = trackOutage(set.node, { task, signal })
  const options = {
    outage,
    backoff,
    signal,
    stream: 'guard',
    background: true,
    isLongRunning: true,
  }
  const attempt = async () => installGuardIn(set, (await openMap(set)).map, shard, signal)
  sleep(runtime.timers, backoff.baseMs, { signal, background: true })
    .then(() => retryUntilDone(runtime, options, attempt))
    .catch(() => {}) // the shards have been stopped
}

/**
 * Lifts the limit to lowercase keys once all their columns have a binary collation. No key changes its bucket or table. A process
 * that still has the limit refuses to write other keys, and asks all shards for them.
 */
async function adoptBinaryCollations(set: ShardSet, stored: StoredMap): Promise<StoredMap> {
  const { map, version } = stored
  if (map.resharding !== undefined) return stored
  let hasChanged = false
  async function currentKinds(tables: Tables, kinds: readonly KeyKind[]) {
    if (!kinds.includes('lowercase')) return kinds
    const found = await Promise.all(
      // The limit is safe, so it stays if a database cannot answer. The refusal of a key asks for a restart.
      ownerShards(set, map).map((shard) =>
        shard.read(readKeyKinds(shard, tables, [])).catch(() => kinds),
      ),
    )
    const current = kinds.map((kind, at) =>
      kind === 'lowercase' && found.every((own) => own[at] === 'text') ? 'text' : kind,
    )
    hasChanged ||= String(current) !== String(kinds)
    return current
  }
  const kinds = await currentKinds(new Map(map.tables), map.kinds)
  const tableShards = []
  for (const entry of map.tableShards ?? []) {
    const { names = [], keys = [] } = set.tableShards.get(entry.table) ?? {}
    const tables = new Map(names.map((name) => [name, keys]))
    tableShards.push({ ...entry, kinds: await currentKinds(tables, entry.kinds) })
  }
  if (!hasChanged) return stored
  // The map that is read next shows whether the write took effect.
  await writeMap(set, { ...map, kinds, tableShards }, version).catch(() => false)
  return openMap(set)
}
