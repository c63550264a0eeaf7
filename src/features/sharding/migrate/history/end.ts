/**
 * Ends the history: checks the schema that it has left, moves its rows to their shards, and drops the tables that only the default
 * database keeps. The journal has these steps, so a database that is added later ends with the same schema.
 *
 * `state.ts` says what the history is. Its end is two changes: `distribute` must succeed and marks the history as ended, and
 * `dropInOthers` only cleans up, so its failure is a warning and a later migration tries again.
 */
import { ConfigurationError } from '../../../../core/errors/errors.ts'
import { readCatalog, readKeyKinds } from '../../database/catalog.ts'
import type { Shard } from '../../database/shard.ts'
import { findMap, type ShardSet } from '../../map/shard-map.ts'
import type { ForeignKey } from '../../resharding/schema/engine.ts'
import { columnList, engines, unquote } from '../../resharding/schema/schema.ts'
import { sortedShards, typedError, withConnections, withSpareConnections } from '../connections.ts'
import { completeCopies } from '../copies/broadcast.ts'
import { requireLocalReference, tableAt } from '../ddl/context.ts'
import { type Draft, openDraft, openHistory, prepareCommit } from '../draft.ts'
import type { History } from '../journal.ts'
import { logicalName } from '../names.ts'
import { ensureJournal, exclusively, forgetPending, peekJournal, recover } from '../recovery.ts'
import { existingTables, readDdlContext } from '../schema.ts'
import { dropLeftovers, dropStagedTables, usesShardedTable, warnOfLeftovers } from './leftovers.ts'
import { placeSeeds } from './seeds.ts'
import { firstTable, hasRows, peekHistory, type Relation, readRelations, wordsIn } from './state.ts'

const inAnotherMigration = 'change that in another migration, which still runs as in one database'

/** Only with the table keys in the foreign key are both rows in table shards of the same number. */
function staysInTableShard(set: ShardSet, key: ForeignKey, child: string, parent: string): boolean {
  const [from, to] = [child, parent].map((name) => set.tableShards.get(name))
  if (to === undefined || to.inShardKey) return true
  return to.keys.every((one, at) => key.columns[key.parentColumns.indexOf(one)] === from?.keys[at])
}

/** With one database, what would cross databases is only a finding of `check()`. @throws {ConfigurationError} */
async function requireLocalReferences({ set, home, members }: Draft): Promise<void> {
  const context = await readDdlContext(set, home)
  const tables = new Map([...set.tables, ...set.broadcast.map((name) => [name, []] as const)])
  const read = engines[home.dialect.name].readGuardedForeignKeys
  const tableOf = (quoted: string) =>
    tableAt(context, [{ name: logicalName(set, unquote(quoted)), start: 0, end: 0 }])
  for (const key of read ? await home.read(read(home, tables)) : []) {
    const child = tableOf(key.child)
    const parent = tableOf(key.parent)
    if (members.length === 1 && !set.tableShards.has(parent.name)) continue
    try {
      requireLocalReference(context, child, parent)
    } catch (cause) {
      throw new ConfigurationError((cause as Error).message, { cause })
    }
    if (!staysInTableShard(set, key, child.name, parent.name))
      throw new ConfigurationError(
        `the foreign key from ${child.name} to ${parent.name} lacks the table key, so it would cross table shards; ${inAnotherMigration}`,
      )
  }
}

/** DDL in a function or behind a condition on rows has reached only one database. @throws {ConfigurationError} */
async function requireSameColumns({ set, home, members }: Draft): Promise<void> {
  const tables = new Map((await existingTables(set, home)).map((table) => [table, []]))
  const read = async (shard: Shard) => columnList(await shard.read(readCatalog(shard, tables)))
  const expected = await read(home)
  for (const shard of members.slice(1)) {
    const present = await read(shard)
    const missing = expected.find((column) => !present.includes(column))
    if (missing)
      throw new ConfigurationError(
        `the migrations have created ${missing} in "${home.name}", but not in "${shard.name}"; write its DDL outside functions and conditions, and begin with empty databases`,
      )
  }
}

/** @throws {ConfigurationError} */
async function distribute(draft: Draft, history: History): Promise<void> {
  const { set, home, members } = draft
  const { defaultDatabase = home.name } = set
  const own = (await readRelations(home)).filter(({ name }) => history.names.includes(name))
  if (own.length > 0 && defaultDatabase !== history.home)
    throw new ConfigurationError(
      `the migrations have created ${own[0]?.name} in "${history.home}"; expected that as defaultDatabase`,
    )
  // A view is partial if it names one table shard, or stores the rows of one of several databases.
  const isPartial = (view: Relation): boolean =>
    wordsIn(view.definition).some((word) => set.tables.has(word) && !set.logicalTables.has(word)) ||
    (view.kind === 'MATERIALIZED VIEW' && members.length > 1 && usesShardedTable(set, view))
  const partial = own.find(isPartial)
  if (partial)
    throw new ConfigurationError(
      `the view ${partial.name} would have only the rows of one shard; ${inAnotherMigration}`,
    )
  await requireLocalReferences(draft)
  await requireSameColumns(draft)
  draft.history = { ...history, isEnded: true }
  if (members.length === 1 && set.tableShards.size === 0) return
  await completeCopies(draft)
  const existing = await existingTables(set, home)
  const tables = [...set.logicalTables.keys()].filter((one) =>
    existing.includes(firstTable(set, one)),
  )
  await placeSeeds(draft, tables)
}

/** Its statements are safe to repeat, so MySQL may commit them before the journal has them. */
async function dropInOthers(draft: Draft, { home: name, names }: History): Promise<void> {
  const { set, members, map } = draft
  const home = members.find((shard) => shard.name === name) ?? draft.home
  const others = members.filter((shard) => shard !== home)
  const unlisted = names.filter((one) => !map?.tables.some(([table]) => table === one))
  for (const step of await dropLeftovers(set, unlisted, home, others))
    draft.steps.push({ ...step, except: home.name })
  draft.history = undefined
}

/** Makes one change, unless another process has made it, or an interrupted migration must be completed first. */
async function change(
  set: ShardSet,
  signal: AbortSignal | undefined,
  isDue: (draft: Draft) => boolean,
  work: (draft: Draft, history: History) => Promise<void>,
): Promise<void> {
  await withConnections(set, signal, async (shards) => {
    const made = await exclusively(set, shards, true, async (state) => {
      const draft = state.missing ? undefined : await openDraft(set, state, false)
      if (draft?.history === undefined || !isDue(draft)) return undefined
      await work(draft, draft.history)
      return prepareCommit(draft)
    })
    await forgetPending(shards, made)
  }).catch((error: unknown) => Promise.reject(typedError(error)))
}

async function end(set: ShardSet, signal?: AbortSignal): Promise<void> {
  await ensureJournal(set)
  // An earlier start may have moved the rows in only some databases.
  const state = await peekJournal(set)
  if (state?.unfinished?.isAtomic) await recover(set, state, signal)
  await change(set, signal, (draft) => openHistory(draft) !== undefined, distribute)
  await change(set, signal, (draft) => openHistory(draft) === undefined, dropInOthers).catch(
    (error: unknown) => warnOfLeftovers(set, error),
  )
}

/** For `each()`, whose work expects each row in its shard. */
export async function endHistory(set: ShardSet, signal?: AbortSignal): Promise<void> {
  if (await peekHistory(set)) await end(set, signal)
}

/** For the first start. If a table or its key is missing, that start fails, and the history can continue. */
export async function endCompleteHistory(set: ShardSet): Promise<void> {
  const history = await peekHistory(set)
  const home = set.shards.get(history?.home ?? '')
  if (home === undefined) return
  await home.read(readKeyKinds(home, set.tables, []))
  await home.read(readCatalog(home, new Map(set.broadcast.map((table) => [table, []]))))
  await end(set)
}

async function hasRowsElsewhere(set: ShardSet, { home }: History): Promise<boolean> {
  for (const shard of sortedShards(withSpareConnections(set)))
    for (const table of await existingTables(set, shard)) {
      const isOfHistory = shard.name === home && table === firstTable(set, logicalName(set, table))
      if (!isOfHistory && (await hasRows(shard, table))) return true
    }
  return false
}

/** For a migration. The history is also over once the user has loaded rows into the other databases. */
export async function settleHistory(set: ShardSet, signal?: AbortSignal): Promise<void> {
  await dropStagedTables(set)
  const history = await peekHistory(set)
  if (history === undefined) return
  const isOver = history.isEnded || (await findMap(set)) || (await hasRowsElsewhere(set, history))
  if (isOver) await end(set, signal)
}
