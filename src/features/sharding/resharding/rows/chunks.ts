/**
 * Walks through the rows that one key has in one table, a page at a time.
 */
import type { Steps } from '../../database/shard.ts'
import { query } from '../schema/engine.ts'
import type { Side } from '../schema/schema.ts'
import { read } from './copy.ts'
import type { Field, Layout, Selection } from './row-sql.ts'
import { measure, nextChunk, pageRowsMax, rowid, startWalk } from './row-steps.ts'

/** The columns by which both databases sort the rows of a key alike. */
export function* chooseCursor(
  { shard, schema }: Side,
  { tables }: Layout,
  table: string,
  whole: Selection,
): Steps<readonly Field[] | undefined> {
  const primary = schema.primaryKeys.get(table) ?? []
  const rest = primary.filter((name) => !tables.get(table)?.includes(name))
  const names = rest.length > 0 ? rest : primary
  const fields = names.flatMap(
    (name) => schema.catalog.get(table)?.find((column) => column.name === name) ?? [],
  )
  if (fields.length === 0) return undefined
  // MySQL sorts an ENUM by its number, and compares it in that order only with a number. A BIT is written as one.
  if (shard.dialect.name !== 'sqlite')
    return fields.map((field) =>
      /^(enum|set)\(/.test(field.type) ? { ...field, type: 'bit' } : field,
    )
  const isNull = names.map((name) => `${shard.dialect.quote(name)} IS NULL`).join(' OR ')
  const nulls = yield* query(
    `SELECT 1 FROM ${whole.table} WHERE ${whole.where} AND (${isNull}) LIMIT 1`,
  )
  return nulls.length > 0 ? undefined : fields
}

/**
 * Runs the steps for each chunk, in the snapshot in which its size was measured.
 * @param cursor without one, the order is the physical one, which only this database knows.
 */
export async function walkChunks<Result>(
  side: Side,
  whole: Selection,
  cursor: readonly Field[] | undefined,
  steps: (chunk: Selection) => Steps<Result>,
  visit: (result: Result) => Promise<void>,
  rowsMax?: number,
): Promise<void> {
  const { dialect } = side.shard
  const physical = dialect.name === 'sqlite' ? rowid : [{ name: 'ctid', type: 'tid' }]
  const walk = startWalk(whole, cursor ?? physical, rowsMax)
  let offset = 0
  function* nextByOffset(): Steps<Selection> {
    for (; ; walk.rows = Math.ceil(walk.rows / 4)) {
      const columns = side.schema.catalog
        .get(whole.table.slice(1, -1))
        ?.map(({ name }) => dialect.quote(name))
      const table = `(SELECT ${columns} FROM ${whole.table} WHERE ${whole.where} LIMIT ${walk.rows} OFFSET ${offset}) AS chunk`
      const filled = yield* measure(dialect, [{ ...whole, table }])
      if (filled > 1 && walk.rows > 1) continue
      offset += walk.rows
      walk.isDone = filled === 0
      if (filled < 0.5) walk.rows = Math.min(pageRowsMax, 2 * walk.rows)
      return { ...whole, table }
    }
  }
  function* next(): Steps<Result> {
    const isByOffset = cursor === undefined && dialect.name === 'mysql'
    return yield* steps(yield* isByOffset ? nextByOffset() : nextChunk(dialect, walk))
  }
  while (!walk.isDone) await visit(await read(side, next()))
}
