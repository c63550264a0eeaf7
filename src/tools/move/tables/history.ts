/**
 * Copies append-only histories between SQL engines: the commands of an aggregate, or the entries of an audit log.
 *
 * A page is one statement, so a copy continues after the last row that the target has. The port `database` is never marked, and
 * may have stayed on the target since an earlier move. So a history that continues that of the source is left alone.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { PartValue } from '../../../core/ports/transaction.ts'
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { deleteRows } from '../../../drivers/shared/transfer/sql-clear.ts'
import { sqlStore } from '../../../drivers/shared/transfer/sql-store.ts'
import type { Row } from '../transactional-work.ts'

export interface Databases {
  readonly namespace: string
  readonly from: DatabaseStore
  readonly to: DatabaseStore
}

export interface Entry {
  readonly position: number
  /** The other columns, which are the same on every engine. */
  readonly values: readonly (string | number)[]
}

/** A `path` is the namespace, a slash and a name. */
export interface HistoryKind {
  readonly kind: 'events' | 'audit'
  /** For messages: `aggregate`. */
  readonly noun: string
  readonly schema: SqlSchema
  /** The tables with the rows of a path, without their prefix and in the order of deletion. The first has the entries. */
  readonly tables: readonly string[]
  readonly pathColumn: string
  paths(database: DatabaseStore, namespace: string): Promise<readonly string[]>
  last(database: DatabaseStore, path: string): Promise<Entry | undefined>
  includes(database: DatabaseStore, path: string, entry: Entry): Promise<boolean>
  read(database: DatabaseStore, path: string, after: number): Promise<readonly Entry[]>
  /** What the target adds to each position. It does not change once a page is written. */
  offset(databases: Databases, path: string): Promise<number>
  write(database: DatabaseStore, path: string, entries: readonly Entry[]): Promise<unknown>
  /** Copies what refers to the entries. Safe to repeat. */
  finish(databases: Databases, path: string, offset: number): Promise<void>
}

export const query = async (
  database: DatabaseStore,
  text: string,
  ...values: PartValue[]
): Promise<readonly Row[]> => (await database.run({ text, values })).rows

/** An entry that someone has added before the first must move too, so that an audit log stays broken. */
const start = Number.MIN_SAFE_INTEGER

const isSame = (one: Entry | undefined, other: Entry | undefined): boolean =>
  JSON.stringify(one?.values) === JSON.stringify(other?.values)

/**
 * How the history in the target relates to that in the source. Only the last entries decide, without their positions. If the source
 * has the entries A B, a target with none is `empty`, one with A B is `equal`, one with A B C is `ahead`, and one with A X is
 * `other`. A target with only A is `other` too, and any entries are `ahead` of a source that has none.
 */
export async function relate(
  history: HistoryKind,
  { from, to }: Databases,
  path: string,
): Promise<'empty' | 'equal' | 'ahead' | 'other'> {
  if (!(await hasTable(to, `holdfast_${history.tables[0]}`))) return 'empty'
  const ours = await history.last(from, path)
  const theirs = await history.last(to, path)
  if (theirs === undefined) return 'empty'
  if (isSame(ours, theirs)) return 'equal'
  return !ours || (await history.includes(to, path, ours)) ? 'ahead' : 'other'
}

export async function clearHistory(
  { tables, pathColumn }: HistoryKind,
  { namespace, to }: Databases,
  path: string,
): Promise<void> {
  const returning = to.dialect === 'postgres' ? ' RETURNING 1' : ''
  const store = sqlStore(to, namespace, {
    query: (text, values = []) => query(to, text, ...values),
    change: async (text, values = []) => (await to.run({ text: text + returning, values })).changed,
  })
  for (const table of tables) {
    // On SQLite, `holdfast_event_order` is an index.
    if (table === 'event_order' && to.dialect !== 'postgres') continue
    await deleteRows(store, table, `${pathColumn} = ?`, [path])
  }
}

/**
 * Copies the entries that follow the target's last one. What the target has must be a prefix of the source's history.
 * @param beforeWrite is awaited before each page and before `finish`. It throws to stop the copy.
 */
export async function copyHistory(
  history: HistoryKind,
  databases: Databases,
  path: string,
  beforeWrite: (count: number) => Promise<void>,
): Promise<void> {
  const { from, to } = databases
  const offset = await history.offset(databases, path)
  const copied = await history.last(to, path)
  // `after` is a position in the source.
  for (let after = copied ? copied.position - offset : start; ;) {
    const entries = await history.read(from, path, after)
    await beforeWrite(entries.length)
    const last = entries.at(-1)
    if (last === undefined) return history.finish(databases, path, offset)
    const moved = entries.map(({ position, values }) => ({ position: position + offset, values }))
    await history.write(to, path, moved)
    after = last.position
  }
}

/** @returns the number of entries, or `undefined` if the sides differ. */
export async function compareHistory(
  history: HistoryKind,
  databases: Databases,
  path: string,
): Promise<number | undefined> {
  async function* readAll(database: DatabaseStore, offset: number): AsyncIterable<string> {
    for (let after: number | undefined = start; after !== undefined;) {
      const entries = await history.read(database, path, after)
      for (const { position, values } of entries) yield JSON.stringify([position + offset, values])
      after = entries.at(-1)?.position
    }
  }
  const offset = await history.offset(databases, path)
  return countIfEqual(readAll(databases.from, offset), readAll(databases.to, 0))
}

/** @returns `undefined` if the sequences differ. */
export async function countIfEqual(
  expected: AsyncIterable<string>,
  actual: AsyncIterable<string>,
): Promise<number | undefined> {
  const others = actual[Symbol.asyncIterator]()
  let count = 0
  for await (const text of expected) {
    if ((await others.next()).value !== text) return undefined
    count += 1
  }
  return (await others.next()).done ? count : undefined
}
