/**
 * Pages of a table whose rows may be large, for statements that can limit only their number. A reader begins with short pages,
 * and takes full ones only while a backlog of small rows lasts.
 */

export interface SizedPage<Row> {
  readonly rows: readonly Row[]
  /** It has reached its limit, so more rows may follow. */
  readonly isFull: boolean
}

export type ReadSizedPage<Row> = (
  select: (limit: number) => Promise<readonly Row[]>,
) => Promise<SizedPage<Row>>

/** This many of the largest messages are 8 MB. */
const shortLimit = 32
/** In characters, on average. */
const largeSize = 32_000

export function createSizedPages<Row>(
  limitMax: number,
  sizeOf: (row: Row) => number,
): ReadSizedPage<Row> {
  let isShort = true
  const read: ReadSizedPage<Row> = async (select) => {
    const limit = isShort ? shortLimit : limitMax
    const rows = await select(limit)
    const size = rows.reduce((sum, row) => sum + sizeOf(row), 0)
    isShort = rows.length < shortLimit || size > largeSize * rows.length
    if (limit < limitMax && !isShort) return read(select)
    return { rows, isFull: rows.length >= limit }
  }
  return read
}
