/**
 * The steps of a move for events, projections and audit logs. A move of all ports between SQL engines takes them.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import { silentObserver } from '../../../core/observability/observer.ts'
import type { Leftover } from '../../../core/ports/transfer/transfer.ts'
import { ensureSchema } from '../../../core/runtime/migrations/sql-target.ts'
import { projectionSchema } from '../../../features/events/event-sourcing/projection/checkpoint-table.ts'
import { formatList } from '../checks.ts'
import type { Comparison, KindSummary } from '../compare.ts'
import type { Move } from '../context.ts'
import { leftover } from '../read-models.ts'
import { auditLogs } from './audit-logs.ts'
import { events } from './events.ts'
import {
  clearHistory,
  compareHistory,
  copyHistory,
  type Databases,
  type HistoryKind,
  relate,
} from './history.ts'
import { copyProjection, listProjections, type Offsets, shiftProjections } from './projections.ts'

export function databasesOf({ namespace, source, target, options }: Move): Databases | undefined {
  const from = source.database
  const to = target.database
  return from && to && options.ports === undefined ? { namespace, from, to } : undefined
}

interface History {
  readonly databases: Databases
  readonly history: HistoryKind
  readonly path: string
  /** `the aggregate "account"` */
  readonly title: string
  readonly relation: Awaited<ReturnType<typeof relate>>
}

const nameOf = ({ namespace }: Move, path: string): string => path.slice(namespace.length + 1)

/** The histories of the source, except those that the target has continued. */
export const listHistories = async (move: Move): Promise<readonly History[]> =>
  (await relateAll(move)).filter(({ relation }) => relation !== 'ahead')

async function relateAll(move: Move): Promise<readonly History[]> {
  const databases = databasesOf(move)
  if (databases === undefined) return []
  const found: History[] = []
  for (const history of [events, auditLogs]) {
    for (const path of (await history.paths(databases.from, move.namespace)).toSorted()) {
      const relation = await relate(history, databases, path)
      const title = `the ${history.noun} "${nameOf(move, path)}"`
      found.push({ databases, history, path, title, relation })
    }
  }
  return found
}

export async function hasHistories(move: Move): Promise<boolean> {
  const { from } = databasesOf(move) ?? {}
  for (const { paths } of [events, auditLogs])
    if (from && (await paths(from, move.namespace)).length > 0) return true
  return false
}

/** @returns what `replace` deletes. */
export async function requireFreeHistories(move: Move): Promise<readonly string[]> {
  const taken = (await listHistories(move))
    .filter(({ relation }) => relation === 'other')
    .map(({ title }) => title)
  if (taken.length === 0 || move.options.replace) return taken
  throw new ConfigurationError(
    `${move.target.title} has another history of ${formatList(taken)}, and a move cannot merge two. ` +
      `To delete it, add --replace; to keep both, add --ports ${move.ports.join(',')}`,
  )
}

export async function clearHistories(move: Move, confirm: () => Promise<void>): Promise<void> {
  for (const { history, databases, path } of await listHistories(move))
    await confirm().then(() => clearHistory(history, databases, path))
}

export async function copyTables(move: Move, confirm: () => Promise<void>): Promise<void> {
  const databases = databasesOf(move)
  if (databases === undefined) return
  const context = { runtime: move.options.runtime, observer: silentObserver }
  for (const { history, path, title } of await listHistories(move)) {
    await ensureSchema(context, databases.to, history.schema)
    let total = 0
    await copyHistory(history, databases, path, (count) => {
      move.progress(`copied ${total.toLocaleString('en-US')} items of ${title}`)
      total += count
      return confirm()
    })
  }
  const offsets = await findOffsets(move, databases)
  await confirm().then(() => shiftProjections(databases, offsets))
  for (const path of await listProjections(databases.from, move.namespace)) {
    await ensureSchema(context, databases.to, projectionSchema)
    await confirm().then(() => copyProjection(databases, path, offsets))
  }
}

async function findOffsets({ namespace }: Move, databases: Databases): Promise<Offsets> {
  const offsets = new Map<string, number>()
  const copied = await events.paths(databases.to, namespace)
  for (const path of await events.paths(databases.from, namespace)) {
    const offset = copied.includes(path) ? await events.offset(databases, path) : 0
    if (offset !== 0) offsets.set(path, offset)
  }
  return offsets
}

export async function compareTables(move: Move): Promise<Comparison> {
  const summaries = new Map<string, KindSummary>()
  for (const { history, databases, path, title } of await listHistories(move)) {
    move.progress(`comparing ${title}`)
    const count = await compareHistory(history, databases, path)
    if (count === undefined) return { summaries: [], difference: `${title} has other contents` }
    const { kind } = history
    const { names = 0, counts: { entry = 0 } = {} } = summaries.get(kind) ?? {}
    summaries.set(kind, { kind, names: names + 1, counts: { entry: entry + count } })
  }
  return { summaries: [...summaries.values()] }
}

/** What was not copied, or needs more than a move can do. */
export async function leftInTables(
  move: Move,
  keptIndexes: readonly string[],
): Promise<readonly Leftover[]> {
  const databases = databasesOf(move)
  if (databases === undefined) return []
  const list = async (condition: string): Promise<string[]> =>
    (await listProjections(databases.from, move.namespace, condition))
      .map((path) => nameOf(move, path))
      .sort()
  const offsets = [...(await findOffsets(move, databases))]
  const older = [
    ...(await relateAll(move))
      .filter(({ relation }) => relation === 'ahead')
      .map(({ title }) => title),
    ...keptIndexes.map((name) => `the search index "${name}"`),
  ]
  return [
    ...leftover('older copies', older, 'the target has continued these, and keeps its own'),
    ...leftover(
      'read models with `tables`',
      await list('LENGTH(tables) > 0'),
      'in the target they are rebuilt after the start',
    ),
    ...leftover(
      'read models without `tables`',
      await list('LENGTH(tables) = 0'),
      'in the target they continue from their checkpoints, so copy the tables that they write',
    ),
    ...leftover(
      'old positions of aggregates',
      offsets.map(([path, offset]) => `${nameOf(move, path)}: now ${offset} higher`),
      'a projection of these that writes into another database than the target stops until you add that to its checkpoint',
    ),
  ]
}
