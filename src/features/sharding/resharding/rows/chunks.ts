/** Walks through more rows than fit a page, in chunks whose row count adapts to the size of the rows. */

import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Dialect } from '../../database/dialects.ts'
import { type Field, tupleSql } from '../../database/literals.ts'
import type { Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import type { Side } from '../schema/schema.ts'
import { unquote } from '../schema/schema.ts'
import { read } from './copy.ts'
import type { Layout, Selection } from './row-sql.ts'
import { boundCondition } from './row-sql.ts'
import { measure, pageRowsMax, rowid } from './row-steps.ts'

/** A walk through a selection, in chunks that are ranges of the cursor's columns. */
export class Walk {
  /** The row count of the next chunk. A caller may lower it. */
  rows = 1_000
  isDone = false
  readonly #dialect: Dialect
  readonly #whole: Selection
  readonly #cursor: readonly Field[]
  readonly #rowsMax: number
  /** The literals of the cursor in the last row of the previous chunk. */
  #after: readonly string[] | undefined

  constructor(
    dialect: Dialect,
    whole: Selection,
    cursor: readonly Field[],
    rowsMax: number = pageRowsMax,
  ) {
    this.#dialect = dialect
    this.#whole = whole
    this.#cursor = cursor
    this.#rowsMax = rowsMax
  }

  /** Advances by at most a page. The last chunk has no upper bound, and may be empty. */
  *next(): Steps<Selection> {
    const rest = this.#narrow(this.#whole, '>', this.#after)
    for (;;) {
      const { rows } = this
      const last = yield* this.#findRow(rest, rows - 1)
      const chunk = this.#narrow(rest, '<=', last)
      const pages = yield* measure(this.#dialect, [chunk], this.#rowsMax)
      // Aims at 80% of a page, and grows at most fourfold.
      this.rows = Math.max(1, Math.min(4 * rows, Math.floor((0.8 * rows) / pages)))
      if (pages > 1 && rows > 1) continue
      this.#after = last
      this.isDone = last === undefined
      return chunk
    }
  }

  #narrow(selection: Selection, sign: '>' | '<=', bound: readonly string[] | undefined): Selection {
    if (bound === undefined) return selection
    const condition = boundCondition(this.#dialect, this.#cursor, bound, sign)
    return { ...selection, where: `${selection.where} AND ${condition}` }
  }

  /** Returns the literals of the cursor in the row at this offset. */
  *#findRow({ table, where }: Selection, offset: number): Steps<string[] | undefined> {
    const dialect = this.#dialect
    const columns = this.#cursor.map(({ name }) => dialect.quote(name))
    const literals = this.#cursor.map((field, at) => `${tupleSql(dialect, [field])} AS part_${at}`)
    const [row] = yield* query(`SELECT ${literals} FROM
      (SELECT ${columns.map((column) => `${column} AS ${column}`)} FROM ${table} WHERE ${where}
        ORDER BY ${columns} LIMIT 1 OFFSET ${offset}) AS found`)
    return row && columns.map((_, at) => textOf(row[`part_${at}`]))
  }
}

/** MySQL shows no physical address of a row, so without a primary key only an offset can continue a walk. */
class OffsetWalk {
  isDone = false
  readonly #side: Side
  readonly #whole: Selection
  #rows = 1_000
  #offset = 0

  constructor(side: Side, whole: Selection) {
    this.#side = side
    this.#whole = whole
  }

  *next(): Steps<Selection> {
    const { shard, schema } = this.#side
    const { table, where } = this.#whole
    const columns = schema.catalog.get(unquote(table))?.map(({ name }) => shard.dialect.quote(name))
    for (;;) {
      const chunk = {
        ...this.#whole,
        table: `(SELECT ${columns} FROM ${table} WHERE ${where} LIMIT ${this.#rows} OFFSET ${this.#offset}) AS chunk`,
      }
      const pages = yield* measure(shard.dialect, [chunk])
      if (pages > 1 && this.#rows > 1) {
        this.#rows = Math.ceil(this.#rows / 4)
        continue
      }
      this.#offset += this.#rows
      this.isDone = pages === 0
      if (pages < 0.5) this.#rows = Math.min(pageRowsMax, 2 * this.#rows)
      return chunk
    }
  }
}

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
  // A primary key of SQLite may contain NULL, which no range includes.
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
  const needsOffset = cursor === undefined && dialect.name === 'mysql'
  const walk = needsOffset
    ? new OffsetWalk(side, whole)
    : new Walk(dialect, whole, cursor ?? physical, rowsMax)
  function* next(): Steps<Result> {
    const chunk = yield* walk.next()
    return yield* steps(chunk)
  }
  while (!walk.isDone) await visit(await read(side, next()))
}
