/**
 * Writes to broadcast tables in a migration. The copies change in the same transactions, because later statements refer to them.
 *
 * A write runs in one database, the source, and reaches the others in one of two ways: as row events (`row-events.ts`), or
 * else as the difference between two snapshots of the tables (`writeWithSnapshot`). Either way the journal gets statements
 * with literal values. A database that recovers from the journal thus gets the same rows, even if the user's statement
 * generates ids or times.
 */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import { agreedCopy, differentCopiesError } from '../../broadcast/membership.ts'
import { requireKeptKeys } from '../../broadcast/placement.ts'
import { readReferences } from '../../broadcast/references.ts'
import { replicate } from '../../broadcast/replication.ts'
import { compareTables } from '../../broadcast/rewrites.ts'
import {
  hasSameRows,
  readCopy,
  selectLatest,
  type TableCopy,
  withSettings,
} from '../../broadcast/rows.ts'
import { reportDrift, requireSafeCopy } from '../../broadcast/snapshot.ts'
import {
  type BroadcastState,
  readState,
  type StoredState,
  writeState,
} from '../../broadcast/state.ts'
import { writeCopies } from '../../broadcast/write-copies.ts'
import { readPrimaryKey } from '../../database/catalog.ts'
import type { Dialect } from '../../database/dialects.ts'
import { runSteps, type Steps } from '../../database/shard.ts'
import { guardSettings } from '../../guard/settings.ts'
import { getShard } from '../../map/shard-map.ts'
import { ask, type ConnectedShard } from '../connections.ts'
import type { Draft } from '../draft.ts'
import type { Step } from '../journal.ts'
import { existingTables } from '../schema.ts'
import { useSettings } from '../settings.ts'
import { withGuard, writeWithEvents } from './row-events.ts'

const utc = ['time_zone', "'+00:00'"] as const

/** MySQL shows and takes a TIMESTAMP in the session's time zone, which can differ between the databases. */
async function inUtc<Result>(shard: ConnectedShard, work: () => Promise<Result>): Promise<Result> {
  if (shard.dialect.name !== 'mysql') return work()
  return work().finally(await useSettings(shard, new Map([utc])))
}

/** Undoes the steps, with the settings that they need on Postgres, and returns the writes that succeeded. */
async function dryRun<Result>(shard: ConnectedShard, steps: Steps<Result>) {
  const writes: string[] = []
  const run: Dialect['run'] = async (_, statement) => {
    const result = await shard.run(statement)
    if (/^(INSERT|UPDATE|DELETE)/.test(statement.text)) writes.push(statement.text)
    return result
  }
  await ask(shard, 'SAVEPOINT holdfast_copy')
  const result = await runSteps(
    { ...shard.dialect, run },
    undefined,
    shard.dialect.name === 'postgres' ? withSettings(shard, steps) : steps,
  )
  await ask(shard, 'ROLLBACK TO SAVEPOINT holdfast_copy')
  await ask(shard, 'RELEASE SAVEPOINT holdfast_copy')
  return { result, writes }
}

async function hasRows(shards: readonly ConnectedShard[], table: string): Promise<boolean> {
  const samples = await Promise.all(
    shards.map((shard) =>
      shard.run(selectLatest(shard, `SELECT 1 FROM ${shard.dialect.quote(table)} LIMIT 1`)),
    ),
  )
  return samples.some(({ rows }) => rows.length > 0)
}

/** On MySQL it also works outside a transaction. */
async function readTable(
  shard: ConnectedShard,
  table: string,
  rowsMax?: number,
): Promise<TableCopy> {
  const steps = readCopy(shard, table, { rowsMax })
  return shard.dialect.name === 'mysql'
    ? inUtc(shard, () => shard.read(steps))
    : (await dryRun(shard, steps)).result
}

/** An empty table may get its primary key later. */
async function readFilledTables(
  { holders }: Draft,
  source: ConnectedShard,
  tables: readonly string[],
  rowsMax?: number,
): Promise<TableCopy[]> {
  const copies: TableCopy[] = []
  for (const table of tables)
    if (await hasRows(holders, table)) copies.push(await readTable(source, table, rowsMax))
  return copies
}

const hasPrimaryKey = async (shard: ConnectedShard, table: string): Promise<boolean> =>
  (await shard.read(readPrimaryKey(shard, table))).length > 0

/** Learns the writes of the steps from a dry run, and then both sends them and adds them to the draft. */
async function writeToJournal(
  draft: Draft,
  target: ConnectedShard,
  steps: Steps<void>,
): Promise<void> {
  const isMysql = target.dialect.name === 'mysql'
  // With these, the rows pass the user's BEFORE triggers unchanged.
  const own: NonNullable<Step['settings']> = isMysql
    ? [utc, ['@holdfast_resharding', '1']]
    : [['holdfast.guard_log', "'snapshot'"]]
  const settings = [...(draft.settings ?? []), ...own]
  const restore = await useSettings(target, new Map(own))
  try {
    for (const text of (await dryRun(target, steps)).writes) {
      draft.steps.push({ text, only: target.name, settings })
      await target.send({ text, values: [] })
    }
  } catch (error) {
    // On Postgres, the rollback restores them.
    if (isMysql) await restore()
    throw error
  }
  await restore()
}

interface Versions {
  /** After a restore, a database with a newer version stands in for the source. */
  readonly source: ConnectedShard
  readonly state: StoredState | undefined
  readonly upToDate: readonly ConnectedShard[]
}

/** Locks the source first, as `broadcast()` does. */
async function readVersions({ holders }: Draft, isLocking: boolean): Promise<Versions> {
  const first = holders[0] as ConnectedShard
  const known = await first.read(readState(first))
  const sourceFirst = new Set([...holders.filter(({ name }) => name === known?.source), ...holders])
  const states = new Map<ConnectedShard, StoredState | undefined>()
  for (const shard of sourceFirst) states.set(shard, await shard.read(readState(shard, isLocking)))
  const versionOf = (shard: ConnectedShard): number => states.get(shard)?.version ?? -1
  const newest = Math.max(...holders.map(versionOf))
  const upToDate = [...states.keys()].filter((shard) => versionOf(shard) === newest)
  const [source = first] = upToDate
  return { source, state: states.get(source), upToDate }
}

/** Completes an interrupted broadcast from its row events, which a snapshot cannot replace. The draft must not have locked the states. */
async function repeatEvents(draft: Draft): Promise<void> {
  const { set, holders } = draft
  const { source, state, upToDate } = await readVersions(draft, false)
  if (state?.log === undefined || upToDate.length === holders.length) return
  await replicate(set, getShard(set, source.name)).catch((error: unknown) => {
    // The migration may repair what a copy rejects. Otherwise its own copy reports it.
    if (outcomeOf(error) !== 'invalid') throw error
  })
}

/** Call it before DDL locks a table. A broadcast visits the databases in another order, and none of them would see the deadlock. */
export async function waitForBroadcasts(draft: Draft): Promise<void> {
  if (draft.set.broadcast.length > 0 && !draft.hasWaitedForBroadcasts) {
    await repeatEvents(draft)
    await readVersions(draft, true)
  }
  draft.hasWaitedForBroadcasts = true
}

/** Gives every database the next version, so that it ignores the late copy of an earlier broadcast. */
async function raiseVersion(
  draft: Draft,
  source: ConnectedShard,
  state: BroadcastState,
): Promise<void> {
  const next = { ...state, version: state.version + 1, migration: draft.position + 1 }
  for (const shard of draft.holders) {
    await shard.run(writeState(shard, next))
    // A source that repeats DDL from the journal can generate other values, which must be copied again.
    const { text, values } = writeState(
      shard,
      shard === source ? { ...next, version: next.version + 1 } : next,
    )
    draft.steps.push({ text, values, only: shard.name })
  }
}

/** Returns the versions before the write. */
async function beginWrite(draft: Draft): Promise<Versions> {
  await waitForBroadcasts(draft)
  const versions = await readVersions(draft, true)
  if (versions.state) await raiseVersion(draft, versions.source, versions.state)
  return versions
}

export async function writeBroadcast<Result>(
  draft: Draft,
  work: (source: ConnectedShard) => Promise<Result>,
): Promise<Result> {
  const versions = await beginWrite(draft)
  const { source, state, upToDate } = versions
  // Row events apply only to copies that all have the previous version.
  if (state && upToDate.length === draft.holders.length) {
    const next = { ...state, version: state.version + 1 }
    const written = await writeWithEvents(draft, source, next, () => work(source))
    if (written) return written.result
  }
  return writeWithSnapshot(draft, versions, work)
}

/** The broadcast tables for which the source's rows are the right ones. */
async function listCopiedTables(
  { set, holders }: Draft,
  { source, state }: Versions,
  altered: readonly string[],
): Promise<string[]> {
  const tables: string[] = []
  for (const table of await existingTables(set, source)) {
    if (!set.broadcast.includes(table)) continue
    // DDL has dropped the primary key. The statement that adds a new one repairs the copies.
    if (altered.length > 0 && !(await hasPrimaryKey(source, table))) continue
    // Until a start has adopted a table, its rows may be in another database alone, and a copy would delete them.
    const isAdopted = state?.tables.includes(table)
    const isOnlyElsewhere =
      !isAdopted && !(await hasRows([source], table)) && (await hasRows(holders, table))
    if (!isOnlyElsewhere) tables.push(table)
  }
  return tables
}

/** Replaces the source's steps from `firstStep` on with those of another database. */
function replaceSourceSteps(draft: Draft, firstStep: number, source: string, model: string): void {
  for (const step of draft.steps.splice(firstStep)) {
    if (step.only !== source) draft.steps.push(step)
    if (step.only === model) draft.steps.push({ ...step, only: source })
  }
}

/**
 * For DDL, which fires no triggers, and for tables that cannot record or whose copies differ.
 * @param altered the tables that DDL has just changed.
 */
async function writeWithSnapshot<Result>(
  draft: Draft,
  versions: Versions,
  work: (source: ConnectedShard) => Promise<Result>,
  altered: readonly string[] = [],
): Promise<Result> {
  const { set, holders } = draft
  const { source, state, upToDate } = versions
  const tables = await listCopiedTables(draft, versions, altered)
  const before = await readFilledTables(draft, source, tables)
  const firstStep = draft.steps.length
  const insertedBefore = draft.lastInsertedIn
  const result = await withGuard([source], guardSettings(set, source.dialect, [], true), () =>
    work(source),
  )
  const copies = await readFilledTables(draft, source, tables, set.rowsMax)
  const texts = draft.steps.slice(firstStep).map(({ text }) => text)
  // DDL can give a table other columns and keys, which is no change of its rows.
  const unaltered = before.filter(({ table }) => !altered.includes(table))
  const { changes, ...comparison } = compareTables(source.dialect.name, texts, unaltered, copies)
  function* requireShardKeys(shard: ConnectedShard): Steps<void> {
    if (changes.length > 0)
      yield* requireKeptKeys(set, shard, yield* readReferences(shard, set.broadcast), changes)
  }
  await inUtc(source, () => source.read(requireShardKeys(source)))
  /** The targets whose rows differed from the source's before the write. */
  const differing = new Set<ConnectedShard>()
  function* write(target: ConnectedShard): Steps<void> {
    yield* writeCopies(target, copies, function* (present, wanted) {
      const { table } = present
      const expected = before.find((copy) => copy.table === table)
      const differs = expected ? !hasSameRows(present, expected) : present.rows.size > 0
      if (differs) differing.add(target)
      // A target that is a version behind also lacks the writes of the last broadcast.
      const isUpToDate = upToDate.includes(target)
      const missed = isUpToDate ? [] : (state?.written ?? [])
      const written = [...comparison.written, ...missed]
      const snapshot = { ...comparison, written, state: { source: source.name }, before }
      const rows = yield* requireSafeCopy(set, target, snapshot, present, wanted)
      const hasStrays = [...present.rows.keys()].some((id) => !wanted.rows.has(id))
      // A difference is expected in an old or empty copy, and in the values that DDL has computed in each database.
      const isComputedByDdl = altered.includes(table) && !hasStrays
      const isExpected = !isUpToDate || present.rows.size === 0 || isComputedByDdl
      if (differs && !isExpected) reportDrift(set, target, table, source.name)
      return rows
    })
    yield* requireShardKeys(target)
  }
  const targets = holders.filter((shard) => shard !== source)
  for (const target of targets) await writeToJournal(draft, target, write(target))
  // If the source repeated the statement, it could generate other ids. So it gets the writes of a database that had the same rows.
  const equal = targets.find((target) => !differing.has(target))
  if (equal === undefined) return result
  replaceSourceSteps(draft, firstStep, source.name, equal.name)
  // Those writes generate no id, so after a recovery no database would know the last generated one.
  const hasInserted = draft.lastInsertedIn !== insertedBefore
  if (hasInserted && source !== draft.home) draft.lastInsertedIn = new Set()
  return result
}

/** Makes all copies equal to the source's, by a write that changes nothing there. */
export const repairCopies = async (draft: Draft, altered?: readonly string[]): Promise<void> =>
  writeWithSnapshot(draft, await beginWrite(draft), async () => {}, altered)

/**
 * Compares the tables that no start has adopted yet, as the start does.
 * @returns those that some database has only empty. @throws {ConfigurationError}
 */
export async function compareNewTables({ set, map, holders }: Draft): Promise<TableCopy[]> {
  const partial: TableCopy[] = []
  for (const table of set.broadcast) {
    if (map?.tables.some(([name]) => name === table)) continue
    if ((await Promise.all(holders.map((shard) => hasPrimaryKey(shard, table)))).includes(false))
      continue
    const copies = await Promise.all(holders.map((shard) => readTable(shard, table)))
    const agreed = agreedCopy(copies)
    if (agreed === undefined)
      throw differentCopiesError(
        table,
        holders.map(({ name }) => name),
      )
    if (copies.some(({ rows }) => rows.size < agreed.rows.size)) partial.push(agreed)
  }
  return partial
}

/** A migration can run before a started process has filled new copies, or has completed those of an interrupted broadcast. */
export async function completeCopies(draft: Draft): Promise<void> {
  const { holders } = draft
  if ((await readVersions(draft, false)).upToDate.length < holders.length) await repairCopies(draft)
  if (draft.hasComparedNewTables) return
  const partial = await compareNewTables(draft)
  draft.hasComparedNewTables = partial.length === 0
  if (partial.length === 0) return
  for (const target of holders) await writeToJournal(draft, target, writeCopies(target, partial))
}

/**
 * For a discarded change: gives its version to the databases that lack its rows. They then count as drift, so the next broadcast
 * checks their cascades.
 */
export async function skipDiscardedVersion(
  shards: readonly ConnectedShard[],
  position: number,
): Promise<void> {
  const states = await Promise.all(shards.map((shard) => shard.read(readState(shard))))
  const state = states.find((one) => one?.migration === position)
  for (const [at, shard] of shards.entries())
    if (state?.members.includes(shard.name) && states[at]?.migration !== position)
      await shard.run(writeState(shard, state))
}
