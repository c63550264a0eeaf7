/**
 * Changes which tables are broadcast, which databases hold them, and which of these is the source.
 *
 * A broadcast table has a full copy in each member database. One member, the source, takes all writes. Each member stores a
 * state with a version, the source, the members and the tables (`state.ts`). Every change here has the same steps: find the
 * source, bring the members up to its version, and write the next version in the source under the lock of its state. If the
 * state has changed in between, the attempt starts again. The other members get the new version as a snapshot of whole tables.
 *
 * `adoptBroadcast` adds tables when a process starts. `setMembers` is called by the mover, the process that runs a resharding.
 * If it removes the source from the members, that is a handover, and the new source is the successor.
 */

import { ConfigurationError, StoreBusyError } from '../../../core/errors/errors.ts'
import type { Shard, Steps } from '../database/shard.ts'
import {
  getShard,
  openMap,
  ownerShards,
  type ShardSet,
  type StoredMap,
  writeMap,
} from '../map/shard-map.ts'
import { advanceSequences, followSequences } from '../resharding/auxiliary/sequences.ts'
import { openMoverShard } from '../resharding/mover-shards.ts'
import { readSide, type Side } from '../resharding/schema/schema.ts'
import { isSameName, readReferences } from './references.ts'
import { findSource, type Holder, hopsMax, replicate, unstableSourceError } from './replication.ts'
import {
  formatShape,
  hasSameRows,
  readCopy,
  readShape,
  type TableCopy,
  withSettings,
} from './rows.ts'
import { readSnapshot, reportDrift, requireSafeCopy, type Snapshot } from './snapshot.ts'
import { type BroadcastState, lockState, readState, writeState } from './state.ts'
import { writeCopies } from './write-copies.ts'

/** @returns `false` if the state has changed since it was read. */
function changeState(
  { shard, state }: Holder,
  change: Partial<BroadcastState>,
  copies: readonly TableCopy[] = [],
): Promise<boolean> {
  function* steps(): Steps<boolean> {
    if ((yield* readState(shard, true))?.version !== state.version) return false
    yield* writeCopies(shard, copies)
    yield writeState(shard, { ...state, ...change, version: state.version + 1 })
    return true
  }
  return shard.write(withSettings(shard, steps()))
}

/**
 * The source generates the ids, and on Postgres a copied row does not advance the sequence. Returns `undefined` for other
 * engines.
 */
async function readSequences(set: ShardSet, shard: Shard): Promise<Side | undefined> {
  if (shard.dialect.name !== 'postgres') return undefined
  return readSide(shard, new Map(set.broadcast.map((table) => [table, []])))
}

/** Advances the sequences of a database past the ids in its copies, so that it can generate ids as the source. */
async function prepareSource(side: Side | undefined): Promise<void> {
  await side?.shard.write(advanceSequences(side))
}

/** @throws {ConfigurationError} the mover cannot advance a sequence in this database. */
async function readSuccessor(set: ShardSet, name: string): Promise<Side | undefined> {
  const side = await readSequences(set, await openMoverShard(set, name))
  const denied = side?.schema.sequences.find(({ mayDraw }) => !mayDraw)
  if (denied === undefined) return side
  throw new ConfigurationError(
    `the sequence ${denied.name} in "${name}" must be advanced past the ids of the broadcast table ${denied.table}; grant USAGE on it, or set moverDatabases`,
  )
}

/** @throws {ConfigurationError} the source is not among these databases, and could not hand its role to the first. */
export async function requireSuccessor(set: ShardSet, names: readonly string[]): Promise<void> {
  const source = set.broadcast.length > 0 ? await findSource(set) : undefined
  if (source !== undefined && !names.includes(source.shard.name))
    await readSuccessor(set, [...names].sort()[0] ?? '')
}

/** @throws {ConfigurationError} the default database would stop getting copies to which its own tables refer. */
export async function requireCopiesInDefault(
  set: ShardSet,
  owners: readonly string[],
  goal: readonly string[],
): Promise<void> {
  const { defaultDatabase: name = '', broadcast, tables } = set
  if (broadcast.length === 0 || !owners.includes(name) || goal.includes(name)) return
  const shard = getShard(set, name)
  for (const { child, parent } of await shard.read(readReferences(shard, broadcast))) {
    if ([...tables.keys(), ...broadcast].some((table) => isSameName(table, child))) continue
    throw new ConfigurationError(
      `${child} in the default database refers to the broadcast table ${parent}, which only databases with buckets get; leave a bucket in "${name}", or drop that foreign key`,
    )
  }
}

/**
 * Drift is a difference between a copy and the source at the same version, from writes that bypassed Holdfast. A change of the
 * members or tables copies a snapshot, which undoes those writes. So call this first: it reports the drift, and changes
 * nothing.
 * @throws {ConfigurationError} undoing the drift would cascade to rows that are not copied.
 */
export async function requireHarmlessDrift(set: ShardSet): Promise<void> {
  const source = set.broadcast.length > 0 ? (await findSource(set))?.shard : undefined
  const latest = await source?.read(withSettings(source, readSnapshot(set, source)))
  if (source === undefined || latest === undefined) return
  function* compare(target: Shard, { state, copies }: Snapshot): Steps<void> {
    const own = yield* readSnapshot(set, target)
    for (const present of own?.state.version === state.version ? own.copies : []) {
      const wanted = copies.find(({ table }) => table === present.table)
      if (wanted === undefined || hasSameRows(present, wanted)) continue
      yield* requireSafeCopy(set, target, { state }, present, wanted)
      reportDrift(set, target, present.table, state.source)
    }
  }
  for (const target of latest.state.members.map((name) => getShard(set, name)))
    if (target !== source) await target.read(withSettings(target, compare(target, latest)))
}

/** @throws {ConfigurationError} */
export async function requireSameShapes(set: ShardSet, shards: readonly Shard[]): Promise<void> {
  for (const table of set.broadcast) {
    const shapes = await Promise.all(shards.map((shard) => shard.read(readShape(shard, table))))
    const texts = shapes.map(formatShape)
    const mismatch = texts.findIndex((text) => text !== texts[0])
    if (mismatch < 0) continue
    throw new ConfigurationError(
      `the broadcast table ${table} is ${texts[mismatch]} in "${shards[mismatch]?.name}", and ${texts[0]} in "${shards[0]?.name}"; expected the same in all shards`,
    )
  }
}

export const differentCopiesError = (table: string, databases: readonly string[]): Error =>
  new ConfigurationError(
    `the broadcast table ${table} has different rows in the databases ${databases}; make them equal, or empty all but one`,
  )

async function findAgreedCopy(
  set: ShardSet,
  members: readonly Shard[],
  table: string,
): Promise<TableCopy | undefined> {
  const copies = await Promise.all(
    members.map((shard) =>
      shard.read(withSettings(shard, readCopy(shard, table, { rowsMax: set.rowsMax }))),
    ),
  )
  return agreedCopy(copies)
}

/** Returns the rows that all non-empty copies share, or `undefined` if they differ. */
export function agreedCopy(copies: readonly TableCopy[]): TableCopy | undefined {
  const [first = copies[0] as TableCopy, ...others] = copies.filter(({ rows }) => rows.size > 0)
  return others.every((other) => hasSameRows(first, other)) ? first : undefined
}

/**
 * Adds the configured tables that the state lacks. Each must have the same rows in all members in which it is not empty.
 * @returns `false` if another process has changed the state.
 */
async function adoptTables(set: ShardSet, source: Holder): Promise<boolean> {
  const { shard, state } = source
  const added = set.broadcast.filter((table) => !state.tables.includes(table))
  if (added.length === 0) return true
  const members = state.members.map((name) => getShard(set, name))
  await requireSameShapes(set, members)
  if (state.tables.length > 0) await requireHarmlessDrift(set)
  await replicate(set, shard)
  const copies: TableCopy[] = []
  for (const table of added) {
    // The copies are read without a lock. If the version has moved meanwhile, a difference may be a copy in progress.
    const copy = await findAgreedCopy(set, members, table)
    if (copy !== undefined) copies.push(copy)
    else if ((await shard.read(readState(shard)))?.version !== state.version) return false
    else throw differentCopiesError(table, state.members)
  }
  return changeState(source, { tables: [...state.tables, ...added] }, copies)
}

/** Opens the map, and fills the copies of broadcast tables that it does not list yet. */
export async function adoptBroadcast(set: ShardSet): Promise<StoredMap> {
  for (let attempt = 0; attempt < hopsMax; attempt++) {
    const stored = await openMap(set)
    const { map, version } = stored
    const added = set.broadcast.filter((table) => !map.tables.some(([name]) => name === table))
    if (added.length === 0) return stored
    if (map.resharding !== undefined)
      throw new StoreBusyError(`the shards "${set.name}" cannot add a table during a resharding`)
    const source = await findSource(set)
    if (source === undefined) {
      const members = ownerShards(set, map).map(({ name }) => name)
      const shard = getShard(set, members[0])
      await shard.write(lockState(shard, { version: 0, source: shard.name, members, tables: [] }))
    } else if (await adoptTables(set, source)) {
      await prepareSource(await readSequences(set, source.shard))
      await replicate(set, source.shard)
      // The map is written last, so the next start repeats these steps if this process dies before.
      const tables = [...map.tables, ...added.map((table) => [table, []] as const)]
      await writeMap(set, { ...map, tables }, version)
    }
  }
  throw unstableSourceError(set)
}

/**
 * Advances the successor's sequences past those of the source, with a gap for the ids that broadcasts draw until the handover.
 * @returns a function that advances them again, to call after the handover.
 */
async function prepareSuccessor(
  set: ShardSet,
  source: Shard,
  name: string,
): Promise<() => Promise<void>> {
  await prepareSource(await readSuccessor(set, name))
  const from = await openMoverShard(set, source.name)
  const syncSequences = await followSequences(set, from, await openMoverShard(set, name))
  await syncSequences()
  return syncSequences
}

/**
 * Writes the version with the new members, under the lock that broadcasts take too.
 *
 * Broadcasts that have committed since the state was read are tolerated, or steady writes would prevent the change for ever. No
 * member skips such a version, because a broadcast holds the lock of each member until its copy there has committed. On SQLite
 * the copies are written only after the source's commit, so there the version must be unchanged.
 * @returns `false` if the caller must read the state again.
 */
function* changeMembers(
  { shard, state }: Holder,
  members: readonly string[],
  source: string,
): Steps<boolean> {
  const current = yield* readState(shard, true)
  const layoutOf = (one: BroadcastState): string =>
    JSON.stringify([one.source, one.members, one.tables, one.membersAt])
  if (current === undefined || layoutOf(current) !== layoutOf(state)) return false
  if (shard.dialect.name === 'sqlite' && current.version !== state.version) return false
  const version = current.version + 1
  // A resharding has completed all migrations, and a new member may have no journal.
  const change = { members, source, version, membersAt: version, migration: undefined }
  yield writeState(shard, { ...current, ...change })
  return true
}

/**
 * Makes these databases the holders of the copies. A source that is not among them hands its role to the first.
 * @param proveOwnership fails unless the caller is still the mover, which is after the state was read.
 * @returns the database from which to replicate the change.
 */
export async function setMembers(
  set: ShardSet,
  names: Iterable<string>,
  proveOwnership: () => Promise<void>,
): Promise<Shard | undefined> {
  const members = [...new Set(names)].sort()
  for (let attempt = 0; attempt < hopsMax; attempt++) {
    const holder = await findSource(set)
    if (holder === undefined) return undefined
    const { shard } = holder
    const source = members.includes(shard.name) ? shard.name : (members[0] ?? '')
    // A copy that skips a version would miss its events.
    await replicate(set, shard, undefined, members)
    const syncSequences =
      source === shard.name ? undefined : await prepareSuccessor(set, shard, source)
    await proveOwnership()
    if (!(await shard.write(changeMembers(holder, members, source)))) continue
    await syncSequences?.()
    return shard
  }
  throw unstableSourceError(set)
}
