/**
 * The shard map: one record with the definition that all processes share, and the database of each bucket after the last
 * resharding. The first process makes it. If it is lost, it is made again from what the databases hold.
 *
 * `openMap` loops: it reads the map, computes one next step, and writes that by compare-and-set, until no step is left. So any
 * number of processes can start at once, and one can continue where another has died. The steps are:
 *
 *     no map, new databases         check the existing rows, and write the owners with `isEnrolled: false`
 *     no map, enrolled databases    rebuild the owners from the buckets that the databases hold
 *     not enrolled                  store its buckets in each database, and set `isEnrolled`
 *     a table is new                check that its rows are in the right shards, and add it to `tables`
 *
 * If a running pool could still write the new table in the default database, it first goes into `pendingTables`.
 */

import {
  ConfigurationError,
  FormatTooNewError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { keyPages, keysPerPage, readCatalog, readKeyKinds } from '../database/catalog.ts'
import {
  enrol,
  ensureShardTables,
  findHoldings,
  isHeld,
  readHoldings,
} from '../database/ownership.ts'
import type { Shard, Steps } from '../database/shard.ts'
import type { Definition } from '../definition.ts'
import { describeRivals, readUniqueness, rivalCounters } from '../guard/uniqueness.ts'
import type { Placement } from './placement.ts'
import { type CanonicalKey, type KeyKind, keyText } from './shard-key.ts'
import { bucketFinder, findSplits, isRetired, type Splits } from './split-ranges.ts'
import { anyExists, checkTableShards } from './table-checks.ts'
import { describeRule, type StoredTableShards } from './table-shards.ts'

export interface ShardSet extends Definition {
  readonly node: HoldfastNode
  readonly name: string
  readonly shards: ReadonlyMap<string, Shard>
  /** The same databases with more privileges, for resharding. */
  readonly moverShards?: ReadonlyMap<string, Shard>
  readonly defaultDatabase?: string | undefined
  readonly placement: Placement
  readonly timeoutMs: number
  readonly rowsMax: number
  /** `false`: this process neither installs nor uses the triggers that refuse misplaced writes. */
  readonly guard?: boolean | undefined
  /** Runs before the first map is made, and moves the rows that migrations have written to their shards. */
  readonly beforeFirstStart?: (set: ShardSet) => Promise<void>
}

export interface ShardMap {
  /** 2 once a range has been split, and 3 with a `lowercase` shard key. */
  readonly format: 1 | 2 | 3
  /** The placement at the first start. */
  readonly placement: string
  readonly splits?: Splits
  readonly kinds: readonly KeyKind[]
  /** All physical tables that any process has named. A broadcast table has no key columns. */
  readonly tables: readonly (readonly [string, readonly string[]])[]
  /** Tables that a process is adding. Those that lack them already refuse them. */
  readonly pendingTables?: readonly string[] | undefined
  readonly tableShards?: readonly StoredTableShards[]
  readonly owners: readonly string[]
  /** Whether every database has been given its first buckets. */
  readonly isEnrolled: boolean
  /** Absent if the shards may be older than the guard. */
  readonly hasFullGuard?: true
  /** The decision of the resharding that is under way. */
  readonly resharding?: string | undefined
}

export interface StoredMap {
  readonly map: ShardMap
  readonly version: bigint
}

/** For tables that are not sharded, a process trusts the map for this long. One that adds a table waits longer. */
export const mapLeaseMs = 1_000

/** These have run a migration, which a script does without starting its node. */
export const migratingNodes: WeakSet<HoldfastNode> = new WeakSet()

const space = 'shards'
const noKey = 'none (a broadcast table)'

export function getShard({ shards, name: set }: ShardSet, name = ''): Shard {
  const shard = shards.get(name)
  if (shard !== undefined) return shard
  throw new ConfigurationError(
    `the shards "${set}" have buckets in the database "${name}"; add it to the databases of this process`,
  )
}

export const bucketsAt = (owners: readonly string[], name: string): number[] =>
  owners.flatMap((owner, bucket) => (owner === name ? [bucket] : []))

export async function findMap({ node, name }: ShardSet): Promise<StoredMap | undefined> {
  const record = await (await node.port('records')).get(space, name)
  if (record === undefined) return undefined
  const map: ShardMap = JSON.parse(record.value)
  if ([1, 2, 3].includes(map.format)) return { map, version: record.version }
  throw new FormatTooNewError(
    `the map of the shards "${name}" has format ${map.format}; expected 1 to 3`,
  )
}

/** @returns `false` if another process wrote the map first. */
export async function writeMap(
  set: ShardSet,
  map: ShardMap,
  expected: bigint | 'absent',
): Promise<boolean> {
  const format = map.kinds.includes('lowercase') ? 3 : map.format
  const write = { space, key: set.name, value: JSON.stringify({ ...map, format }), expected }
  return (await (await set.node.port('records')).put(write)) !== undefined
}

/** Reads the map, and makes or completes it if need be. A map that is complete needs no database. */
export async function openMap(set: ShardSet): Promise<StoredMap> {
  try {
    for (let attempt = 0; attempt < 20; attempt++) {
      const stored = await findMap(set)
      const next = stored ? await completeMap(set, stored) : await createMap(set)
      if (next !== undefined) await writeMap(set, next, stored?.version ?? 'absent')
      else if (stored !== undefined) return stored
    }
  } catch (cause) {
    if (outcomeOf(cause) !== 'unknown') throw cause
    // What the caller asked for has not begun.
    throw new UnavailableError(`the map of the shards "${set.name}" could not be read or written`, {
      cause,
    })
  }
  throw new UnavailableError(`the map of the shards "${set.name}" keeps changing`)
}

function requireSame(set: ShardSet, subject: string, configured: string, stored: string): void {
  if (configured === stored) return
  throw new ConfigurationError(
    `${subject} of the shards "${set.name}" is ${configured}; expected ${stored}, by which the rows were placed`,
  )
}

export function requirePlacement(set: ShardSet, first: string, splits: Splits | undefined): void {
  const { placement, rangesFor } = set.placement
  if (placement === first || splits?.placements.includes(placement)) return
  const advice = rangesFor ? '; to change ranges, pass them to resharding.run() first' : ''
  throw new ConfigurationError(
    `placement of the shards "${set.name}" is ${placement}; expected ${first}, by which the rows were placed${advice}`,
  )
}

/** @returns the tables whose table shards are new. @throws {ConfigurationError} */
export function requireSameDefinition(set: ShardSet, map: ShardMap): Promise<string[]> {
  requirePlacement(set, map.placement, map.splits)
  for (const [table, keys] of map.tables) {
    const configured = set.broadcast.includes(table) ? [] : (set.tables.get(table) ?? keys)
    requireSame(set, `key of ${table}`, String(configured) || noKey, String(keys) || noKey)
  }
  return findChangedTables(set, map)
}

/** Returns `undefined` if the map is already complete. */
async function completeMap(set: ShardSet, stored: StoredMap): Promise<ShardMap | undefined> {
  const { map } = stored
  const tables = [...new Map([...map.tables, ...set.tables])]
  const changed = await requireSameDefinition(set, map)
  if (map.isEnrolled && tables.length === map.tables.length && changed.length === 0)
    return undefined
  if (map.resharding !== undefined) {
    throw new UnavailableError(`the shards "${set.name}" cannot add a table during a resharding`)
  }
  for (const name of new Set(map.owners)) {
    const shard = getShard(set, name)
    await shard.read(readKeyKinds(shard, set.tables, map.kinds))
    if (!map.isEnrolled) await shard.write(enrol(shard, map.placement, bucketsAt(map.owners, name)))
    await readHoldings(shard)
  }
  const added = [...set.tables].filter(([table]) => !map.tables.some(([name]) => name === table))
  const kept = map.tableShards?.filter(({ table }) => !changed.includes(table)) ?? []
  const tableShards = [...kept, ...(await checkAllTableShards(set, ownerShards(set, map), changed))]
  const announced = await checkAddedTables({ ...set, tables: new Map(added) }, stored)
  if (announced !== undefined) return announced
  // The name of a table that has been split is free again.
  const physical = tables.filter(([table]) => set.tables.has(table) || !changed.includes(table))
  const pendingTables = pendingElsewhere(set, map)
  return { ...map, tables: physical, pendingTables, tableShards, isEnrolled: true }
}

function pendingElsewhere({ tables }: ShardSet, map: ShardMap): string[] | undefined {
  const others = map.pendingTables?.filter((table) => !tables.has(table))
  return others?.length ? others : undefined
}

/**
 * The pool of a running process may write these tables in the default database. So they are first announced in the map, and their
 * rows are checked again when no process can have missed that.
 * @returns the map with the announcement, if it lacks that. @throws {ConfigurationError}
 */
async function checkAddedTables(
  added: ShardSet,
  { map, version }: StoredMap,
): Promise<ShardMap | undefined> {
  const names = [...added.tables.keys()]
  const home = added.shards.size > 1 ? added.shards.get(added.defaultDatabase ?? '') : undefined
  const isAnnounced = names.every((table) => map.pendingTables?.includes(table))
  const others = pendingElsewhere(added, map)
  if (home && isAnnounced && names.length > 0) {
    await sleep(added.node.runtime.timers, mapLeaseMs * 1.2)
    if (map.owners.includes(home.name)) await home.write(waitForWriters(home, names))
  }
  const advice =
    'shard an empty table instead, and copy the rows to it through the pool or shard(key)'
  try {
    await requirePlacedRows(added, ownerShards(added, map), map, advice)
  } catch (error) {
    // The tables cannot be added, so the announcement is withdrawn, and other processes may use them again.
    if (error instanceof ConfigurationError && isAnnounced)
      await writeMap(added, { ...map, pendingTables: others }, version)
    throw error
  }
  if (!home || isAnnounced) return undefined
  return { ...map, pendingTables: [...(others ?? []), ...names] }
}

/** Waits for the open transactions that have written these tables. MySQL would lock a table only outside a transaction. */
function* waitForWriters({ dialect, sql }: Shard, tables: readonly string[]): Steps<void> {
  for (const table of tables.map(dialect.quote)) {
    if (dialect.name === 'postgres') yield sql(`LOCK TABLE ${table} IN SHARE MODE`)
    if (dialect.name === 'mysql')
      yield sql(`SELECT 1 FROM ${table} LIMIT ${keysPerPage} LOCK IN SHARE MODE`)
  }
}

export const ownerShards = (set: ShardSet, { owners }: Pick<ShardMap, 'owners'>): Shard[] =>
  [...new Set(owners)].sort().map((name) => getShard(set, name))

/**
 * The logical tables whose table shards the map does not have yet. A definition may replace another only when the tables
 * of that one are gone, so no process can still use them. @throws {ConfigurationError}
 */
async function findChangedTables(set: ShardSet, map: ShardMap): Promise<string[]> {
  const changed: string[] = []
  for (const table of set.logicalTables.keys()) {
    const configured = set.tableShards.get(table)
    const stored = map.tableShards?.find((entry) => entry.table === table)
    const rule =
      configured && describeRule(configured, stored?.kinds ?? configured.keys.map(() => 'text'))
    if (rule === stored?.rule && String(configured?.names) === String(stored?.names)) continue
    const before = stored?.names ?? map.tables.flatMap(([name]) => (name === table ? [name] : []))
    if (before.length > 0 && (await anyExists(ownerShards(set, map), before))) {
      const subject = `layout of ${table}`
      requireSame(set, subject, rule ?? 'one table', stored?.rule ?? 'one table')
      requireSame(set, subject, String(configured?.names), String(stored?.names))
    }
    changed.push(table)
  }
  return changed
}

async function checkAllTableShards(
  set: ShardSet,
  shards: readonly Shard[],
  tables: readonly string[],
): Promise<StoredTableShards[]> {
  const checked: StoredTableShards[] = []
  for (const [table, definition] of set.tableShards)
    if (tables.includes(table)) checked.push(await checkTableShards(shards, set.tables, definition))
  return checked
}

/** Returns `undefined` if another process created the map first. */
async function createMap(set: ShardSet): Promise<ShardMap | undefined> {
  await set.beforeFirstStart?.(set)
  const ownerByBucket = new Map<number, string>()
  const placements: string[] = []
  let splits: Splits | undefined
  let kinds: readonly KeyKind[] = []
  for (const shard of set.shards.values()) {
    kinds = await shard.read(readKeyKinds(shard, set.tables, kinds))
    await shard.read(readCatalog(shard, new Map(set.broadcast.map((table) => [table, []]))))
    await ensureShardTables(set.node, shard)
    const holdings = await findHoldings(shard)
    if (holdings === undefined) continue
    placements.push(holdings.placement)
    const storedSplits = set.placement.rangesFor && (await findSplits(shard))
    if (storedSplits && storedSplits.placements.length > (splits?.placements.length ?? 0))
      splits = storedSplits
    for (const [number, bucket] of holdings.buckets) {
      // The holder wins. During a move there may be none, and then either side will do, because the router follows redirects.
      if (isHeld(bucket) || !ownerByBucket.has(number)) ownerByBucket.set(number, shard.name)
    }
  }
  for (const first of placements) requirePlacement(set, first, splits)
  const [placement = set.placement.placement] = placements
  const isEnrolled = placements.length > 0
  const tableShards = await checkAllTableShards(
    set,
    [...set.shards.values()],
    [...set.tableShards.keys()],
  )
  const tables = [...set.tables]
  const map = { format: 1, placement, kinds, tables, tableShards, isEnrolled } as const
  if (!isEnrolled) {
    const owners = set.placement.assign([...set.shards.keys()], [])
    const advice = 'start with this database alone, then reshard'
    await requirePlacedRows(set, [...set.shards.values()], { kinds, owners }, advice)
    if (set.guard !== false) await requireDistinctCounters(set, ownerShards(set, { owners }))
    return { ...map, owners, hasFullGuard: true }
  }
  // Another process may have written the map meanwhile, and be halfway through enrolling. Its buckets would look incomplete.
  const created = await findMap(set)
  if (created) return undefined
  return recoverOwners(set, map, ownerByBucket, splits)
}

/** Completes a map that was lost, with the buckets that the databases know. */
function recoverOwners(
  set: ShardSet,
  map: Omit<ShardMap, 'owners'>,
  ownerByBucket: ReadonlyMap<number, string>,
  splits: Splits | undefined,
): ShardMap {
  const length = splits?.ranges.length ?? set.placement.buckets
  const [anyOwner] = ownerByBucket.values()
  const owners = Array.from(
    { length },
    (_, at) => ownerByBucket.get(at) ?? (isRetired(splits, at) ? anyOwner : undefined),
  ).filter((name) => name !== undefined)
  if (owners.length < length) {
    throw new ConfigurationError(
      `the shards "${set.name}" have no map, and their databases know ${owners.length} buckets; expected all ${length}`,
    )
  }
  if (splits === undefined) return { ...map, owners }
  // A retired bucket has no rows. It gets a database that is in use, so that `owners` names no database needlessly.
  const live = owners.find((_, at) => !isRetired(splits, at)) ?? ''
  const current = owners.map((name, at) => (isRetired(splits, at) ? live : name))
  return { ...map, format: 2, splits, owners: current }
}

/** Only the first start refuses, and only if the very next ids are equal. Shards that are in use get a warning. */
async function requireDistinctCounters(set: ShardSet, shards: readonly Shard[]): Promise<void> {
  const all = await Promise.all(
    shards.map((shard) => shard.read(readUniqueness(shard, set.tables))),
  )
  for (const pair of rivalCounters(set, all)) {
    if (pair[0].next === pair[1].next)
      throw new ConfigurationError(`${describeRivals(pair)}. With guard: false this is a warning`)
  }
}

/**
 * Finds the usual mistake: a full database is named beside empty ones. Under a hash the first page of keys shows it.
 * Under any other placement the misplaced keys can be anywhere, as can those that are not lowercase.
 */
async function requirePlacedRows(
  set: ShardSet,
  shards: readonly Shard[],
  { kinds, owners, splits }: Pick<ShardMap, 'kinds' | 'owners' | 'splits'>,
  advice: string,
) {
  const bucketOf = bucketFinder(set.placement, splits)
  const isPageEnough =
    (set.placement.isHashed || shards.length === 1) && !kinds.includes('lowercase')
  for (const shard of shards) {
    for (const table of set.tables) {
      for await (const keys of keyPages(shard, table, kinds)) {
        const stray = keys.find((key) => owners[bucketOf(key)] !== shard.name)
        if (stray !== undefined) throw misplacedError(shard, table[0], stray, advice)
        if (isPageEnough) break
      }
    }
  }
}

export function misplacedError(
  shard: Shard,
  table: string,
  key: CanonicalKey,
  advice: string,
): Error {
  return new ConfigurationError(
    `${table} in "${shard.name}" has rows of the key "${keyText(key)}", which belongs to another shard; ${advice}`,
  )
}
