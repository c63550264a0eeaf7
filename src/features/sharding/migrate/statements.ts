/**
 * Applies one statement of DDL as part of a change, after expanding it to steps for the physical tables.
 *
 * DDL in a transaction is checked after it has run, because a refusal rolls it back. DDL that commits by itself is checked
 * first, on an empty copy of its table, and is in the journal before its first step.
 */

import type { Shard } from '../database/shard.ts'
import { rangeMin, readUniqueness, rivalCounters } from '../guard/uniqueness.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import { loadLexer } from '../sql/syntax/parser.ts'
import { TokenCursor, type TokenizedStatement } from '../sql/syntax/tokens.ts'
import { watchTables } from './checks/compare.ts'
import { checkOnScratch } from './checks/scratch.ts'
import { engineOf, withSpareConnections } from './connections.ts'
import { compareNewTables, completeCopies, repairCopies } from './copies/broadcast.ts'
import type { PhysicalDdl } from './ddl/context.ts'
import { checkDefaultOnly } from './ddl/default-only.ts'
import { expandDoBlock } from './ddl/do-block.ts'
import { expandDdl } from './ddl/expand.ts'
import { type Draft, openHistory, recordPending, requireDefaultDatabase } from './draft.ts'
import { planInHistory } from './history/statements.ts'
import { type Change, deletePending, readRecord, type Step, stepsFor } from './journal.ts'
import { logicalName } from './names.ts'
import { applyChange, reportProgress, sendStep, unfinishedError, wasRejected } from './recovery.ts'
import { dropInvalidIndex, readDdlContext } from './schema.ts'

const hasKeyword = ({ tokens }: TokenizedStatement, keyword: string) =>
  tokens.some(({ key }) => key === keyword)

export const isTransactional = (set: ShardSet, ddl: TokenizedStatement): boolean =>
  engineOf(set) === 'postgres' && !hasKeyword(ddl, 'concurrently')

/** The broadcast tables whose rows it may change. A default such as now(), or USING, can give each copy other values. */
export function alteredCopies(set: ShardSet, ddl: TokenizedStatement): string[] {
  const { tokens } = ddl
  const verb = tokens[0]?.key
  const names = tokens.map(({ value }) => value)
  if (verb === 'do') {
    const words = names.join(' ').toLowerCase().split(/\W+/)
    return set.broadcast.filter((table) => words.includes(table.toLowerCase()))
  }
  if (verb === 'truncate') {
    const named = set.broadcast.filter((table) => names.includes(table))
    return named.length > 0 && hasKeyword(ddl, 'cascade') ? [...set.broadcast] : named
  }
  const computes = verb === 'alter' && (hasKeyword(ddl, 'add') || hasKeyword(ddl, 'using'))
  if (!computes) return []
  // The table's name follows ALTER TABLE, perhaps after IF EXISTS, ONLY and a schema.
  return set.broadcast.filter((table) => names.slice(2, 8).includes(table))
}

/** @param shard whose catalog resolves the names. */
export async function expand(
  set: ShardSet,
  shard: Shard,
  ddl: TokenizedStatement,
): Promise<PhysicalDdl[]> {
  const context = await readDdlContext(set, shard)
  const sql = new TokenCursor(ddl, engineOf(set))
  return sql.at('do')
    ? expandDoBlock(context, sql, await loadLexer('postgres'))
    : expandDdl(context, sql)
}

async function plan(draft: Draft, ddl: TokenizedStatement): Promise<Step[]> {
  const { set, home } = draft
  const history = openHistory(draft)
  const historySteps = history && (await planInHistory(draft, history, ddl))
  if (historySteps) return historySteps
  const sql = new TokenCursor(ddl, engineOf(set))
  const expanded = await expand(set, home, ddl)
  // ORMs send these two at each start, and no table depends on them yet.
  if (!sql.at('create', 'schema') && !sql.at('create', 'extension')) draft.requireNoResharding()
  const mayLackDefault = sql.at('drop', 'view') || sql.at('drop', 'index')
  if (expanded.some(({ on }) => on === 'default') && !mayLackDefault) requireDefaultDatabase(set)
  for (const statement of expanded[0]?.inner ?? [{ ddl, expanded }])
    await checkDefaultOnly(withSpareConnections(set), statement, async () => draft.map)
  return expanded.map(({ on, text, table, index }) => ({
    text,
    table,
    index,
    settings: draft.settings,
    only: on === 'default' ? home.name : undefined,
    except: on === 'others' ? home.name : undefined,
  }))
}

/** The columns whose sequences repeat each other's ids, if the statement can reset their offsets. */
async function repeatingColumns(
  { set, map, holders }: Draft,
  ddl: TokenizedStatement,
): Promise<string[]> {
  const mayReset =
    ddl.tokens[0]?.key !== 'create' && (hasKeyword(ddl, 'restart') || hasKeyword(ddl, 'increment'))
  if (!mayReset || !map || set.guard === false) return []
  const all = await Promise.all(
    holders.map((shard) => shard.read(readUniqueness(shard, set.tables))),
  )
  return [...rivalCounters(set, all)]
    .filter(([lower, higher]) => higher.next - lower.next < rangeMin)
    .map(([{ table, column }]) => `${logicalName(set, table)}.${column}`)
}

export async function applyInTransaction(draft: Draft, ddl: TokenizedStatement): Promise<void> {
  const planned = await plan(draft, ddl)
  const repeating = await repeatingColumns(draft, ddl)
  const altered = openHistory(draft) ? [] : alteredCopies(draft.set, ddl)
  if (altered.length > 0) await completeCopies(draft)
  const checkTables = openHistory(draft) ? undefined : await watchTables(draft, ddl)
  draft.router = undefined
  for (const shard of draft.members) {
    const steps = stepsFor(planned, shard)
    for (const [at, step] of steps.entries()) {
      await sendStep(shard, step, { history: draft.history, isAtomic: true })
      reportProgress(draft.set, shard, step, at + 1, steps.length)
    }
  }
  await checkTables?.()
  const reset = (await repeatingColumns(draft, ddl)).find((column) => !repeating.includes(column))
  if (reset)
    throw unsupportedSql(
      `After this statement, the shards would generate the same ids for ${reset}`,
      'Leave the sequences as they are, or give each its own START WITH and RESTART through each()',
    )
  draft.steps.push(...planned)
  if (altered.length > 0) await repairCopies(draft, altered)
}

/** For DDL that commits by itself. If the first physical statement is rejected, nothing is left to continue. */
export async function applyStepByStep(
  draft: Draft,
  ddl: TokenizedStatement,
  file: Change['file'],
): Promise<Change> {
  const { set, home, steps } = draft
  steps.push(...(await plan(draft, ddl)))
  const unchecked = openHistory(draft) ? undefined : await checkOnScratch(draft, ddl)
  if (engineOf(set) === 'mysql' && !openHistory(draft) && alteredCopies(set, ddl).length > 0)
    await compareNewTables(draft)
  let isUndone = false
  try {
    const change = await recordPending(draft, false, file)
    await applyChange(set, home, change).catch(async (error: unknown) => {
      const head = wasRejected(error) ? await readRecord(home, 'head') : undefined
      // `applyChange` removes the fingerprint of a step that the server has rejected.
      const wasFirstStepRejected = head?.step === 0 && head.before === undefined
      if (!wasFirstStepRejected) throw error
      await deletePending(home, change.position)
      await dropInvalidIndex(home, steps[0] as Step)
      isUndone = true
      throw error
    })
    for (const shard of draft.members.slice(1)) await applyChange(set, shard, change)
    if (unchecked)
      set.node.observer.event('shardDdlUnchecked', { name: set.name, error: unchecked })
    return change
  } catch (error) {
    throw isUndone ? error : unfinishedError(error)
  }
}
