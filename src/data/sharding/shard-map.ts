/**
 * The shard map: one record with the definition that all processes share, and the database of each bucket after the last
 * resharding. The first process makes it. If it is lost, it is made again from what the databases hold.
 */
import { ConfigurationError, FormatTooNewError, outcomeOf, UnavailableError } from '../../errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { readKeyKinds, readKeys, type Tables } from './catalog.ts'
import { enrol, ensureShardTables, findHoldings, isHeld, readHoldings } from './ownership.ts'
import type { Placement } from './placement.ts'
import type { Shard } from './shard.ts'
import { type CanonicalKey, type KeyKind, keyText } from './shard-key.ts'

export interface ShardSet {
  readonly node: HoldfastNode
  readonly name: string
  readonly shards: ReadonlyMap<string, Shard>
  readonly placement: Placement
  readonly tables: Tables
  readonly timeoutMs: number
  readonly rowsMax: number
}

export interface ShardMap {
  readonly format: 1
  readonly placement: string
  readonly kinds: readonly KeyKind[]
  /** All that any process has named. */
  readonly tables: readonly (readonly [string, readonly string[]])[]
  readonly owners: readonly string[]
  /** Has every database been given its first buckets? */
  readonly isEnrolled: boolean
  /** The decision of the resharding that is under way. */
  readonly resharding?: string | undefined
}

export interface StoredMap {
  readonly map: ShardMap
  readonly version: bigint
}

const space = 'shards'

export function shardNamed({ shards, name: set }: ShardSet, name = ''): Shard {
  const shard = shards.get(name)
  if (shard !== undefined) return shard
  throw new ConfigurationError(
    `the shards "${set}" have buckets in the database "${name}"; add it to the databases of this process`,
  )
}

export const bucketsAt = (owners: readonly string[], name: string): number[] =>
  owners.flatMap((owner, bucket) => (owner === name ? [bucket] : []))

async function findMap({ node, name }: ShardSet): Promise<StoredMap | undefined> {
  const found = await (await node.port('records')).get(space, name)
  if (found === undefined) return undefined
  const map: ShardMap = JSON.parse(found.value)
  if (map.format === 1) return { map, version: found.version }
  throw new FormatTooNewError(
    `the map of the shards "${name}" has format ${map.format}; expected 1`,
  )
}

/** @returns `false`: somebody else has written it. */
export async function writeMap(
  set: ShardSet,
  map: ShardMap,
  expected: bigint | 'absent',
): Promise<boolean> {
  const write = { space, key: set.name, value: JSON.stringify(map), expected }
  return (await (await set.node.port('records')).put(write)) !== undefined
}

/** Reads the map, and makes or completes it if need be. A map that is complete needs no database. */
export async function openMap(set: ShardSet): Promise<StoredMap> {
  try {
    for (let attempt = 0; attempt < 20; attempt++) {
      const stored = await findMap(set)
      const next = stored ? await completed(set, stored.map) : await firstMap(set)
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

function requireSame(set: ShardSet, subject: string, given: string, stored: string): void {
  if (given === stored) return
  throw new ConfigurationError(
    `${subject} of the shards "${set.name}" is ${given}; expected ${stored}, by which the rows were placed`,
  )
}

/** `undefined`: nothing is missing. */
async function completed(set: ShardSet, map: ShardMap): Promise<ShardMap | undefined> {
  requireSame(set, 'placement', set.placement.placement, map.placement)
  for (const [table, keys] of map.tables) {
    requireSame(set, `key of ${table}`, String(set.tables.get(table) ?? keys), String(keys))
  }
  const tables = [...new Map([...map.tables, ...set.tables])]
  if (map.isEnrolled && tables.length === map.tables.length) return undefined
  if (map.resharding !== undefined) {
    throw new UnavailableError(`the shards "${set.name}" cannot add a table during a resharding`)
  }
  for (const name of new Set(map.owners)) {
    const shard = shardNamed(set, name)
    await shard.read(readKeyKinds(shard, set.tables, map.kinds))
    if (!map.isEnrolled) await shard.write(enrol(shard, map.placement, bucketsAt(map.owners, name)))
    await readHoldings(shard)
  }
  return { ...map, tables, isEnrolled: true }
}

/** `undefined`: another process was faster. */
async function firstMap(set: ShardSet): Promise<ShardMap | undefined> {
  const { placement, buckets, assign } = set.placement
  const found = new Map<number, string>()
  let kinds: readonly KeyKind[] = []
  let isEnrolled = false
  for (const shard of set.shards.values()) {
    kinds = await shard.read(readKeyKinds(shard, set.tables, kinds))
    await ensureShardTables(set.node, shard)
    const holdings = await findHoldings(shard)
    if (holdings === undefined) continue
    isEnrolled = true
    requireSame(set, 'placement', placement, holdings.placement)
    for (const [number, bucket] of holdings.buckets) {
      if (isHeld(bucket) || !found.has(number)) found.set(number, shard.name)
    }
  }
  const map = { format: 1, placement, kinds, tables: [...set.tables], isEnrolled } as const
  if (!isEnrolled) {
    const owners = assign([...set.shards.keys()], [])
    await sampleRows(set, kinds, owners)
    return { ...map, owners }
  }
  if (await findMap(set)) return undefined
  if (found.size < buckets) {
    throw new ConfigurationError(
      `the shards "${set.name}" have no map, and their databases know ${found.size} buckets; expected all ${buckets}`,
    )
  }
  return { ...map, owners: Array.from({ length: buckets }, (_, at) => found.get(at) ?? '') }
}

/** Finds the usual mistake: a full database is named beside empty ones. */
async function sampleRows(set: ShardSet, kinds: readonly KeyKind[], owners: readonly string[]) {
  for (const shard of set.shards.values()) {
    for (const table of set.tables) {
      const keys = await readKeys(shard, table, kinds)
      const stray = keys.find((key) => owners[set.placement.bucketOf(key)] !== shard.name)
      if (stray === undefined) continue
      throw misplaced(shard, table[0], stray, 'start with this database alone, then reshard')
    }
  }
}

export function misplaced(shard: Shard, table: string, key: CanonicalKey, advice: string): Error {
  return new ConfigurationError(
    `${table} in "${shard.name}" has rows of the key "${keyText(key)}", which belongs to another shard; ${advice}`,
  )
}
