/**
 * Gives committed commands their positions, without gaps. Any process may do that at any time, and none waits for a command
 * that has not committed.
 */

import { hasErrorCode } from '../../../core/errors/client-error.ts'
import type { PartAnswer, PartValue, SqlDialect } from '../../../core/ports/transaction.ts'

export type Query = (text: string, ...values: PartValue[]) => Promise<PartAnswer['rows']>

/** The head moves by compare-and-set, so of two such statements at once one changes nothing. */
const assignOnPostgres = (limit: number): string => `WITH
  head AS (SELECT coalesce(max(position), 0) AS seen FROM holdfast_event_head WHERE aggregate = ?),
  batch AS (SELECT aggregate, seq FROM holdfast_event_pending
    WHERE aggregate = ? ORDER BY seq LIMIT ${limit}),
  moved AS (INSERT INTO holdfast_event_head AS h
    SELECT aggregate, seen + count(*) FROM batch, head GROUP BY aggregate, seen
    ON CONFLICT (aggregate) DO UPDATE SET position = excluded.position
    WHERE h.position = (SELECT seen FROM head) RETURNING aggregate),
  taken AS (DELETE FROM holdfast_event_pending
    WHERE aggregate = (SELECT aggregate FROM moved) AND seq = ANY (ARRAY(SELECT seq FROM batch))
    RETURNING aggregate, seq)
  INSERT INTO holdfast_event_order
  SELECT aggregate, seen + row_number() OVER (ORDER BY seq), seq FROM taken, head`

const pending = {
  postgres: 'holdfast_event_pending WHERE aggregate = ?',
  mysql: 'holdfast_event FORCE INDEX (by_position) WHERE aggregate = ? AND position IS NULL',
}

const findOnMysql = (limit: number): string => `SELECT seq,
    (SELECT max(position) FROM holdfast_event WHERE aggregate = ?) AS head
  FROM ${pending.mysql} ORDER BY seq LIMIT ${limit}`

/**
 * If another process has assigned positions since the list was read, the unique index rejects the statement, unless exactly the
 * first commands of the list got them. The rest then follow those. A scan would wait for rows that have not committed.
 */
const assignOnMysql = `UPDATE JSON_TABLE(?, '$[*]' COLUMNS (place FOR ORDINALITY, wanted BIGINT PATH '$')) AS listed
  STRAIGHT_JOIN holdfast_event e FORCE INDEX (PRIMARY) ON e.seq = wanted
  SET e.position = ? + place WHERE e.position IS NULL`

/** Whether MySQL has rejected a statement for a duplicate key or a deadlock. */
export const hasLostRace = (error: unknown): boolean => hasErrorCode(error, /^(1062|1213)$/)

/** Gives positions to the oldest pending commands, unless another process does so at the same time. */
export async function assignPositions(
  dialect: SqlDialect,
  query: Query,
  path: string,
  limit: number,
): Promise<void> {
  if (dialect === 'sqlite') return
  if (dialect === 'postgres') {
    await query(assignOnPostgres(limit), path, path)
    return
  }
  const rows = await query(findOnMysql(limit), path, path)
  if (rows[0] === undefined) return
  const list = `[${rows.map(({ seq }) => seq)}]`
  await query(assignOnMysql, list, Number(rows[0].head)).catch((error: unknown) => {
    if (!hasLostRace(error)) throw error
  })
}

const backlogBatch = 4_096

/** Gives positions to all commands that have committed before the call. */
export async function assignAllPositions(
  dialect: SqlDialect,
  query: Query,
  path: string,
): Promise<void> {
  if (dialect === 'sqlite') return
  const end = async (order: 'ASC' | 'DESC'): Promise<number> => {
    const [row] = await query(
      `SELECT seq FROM ${pending[dialect]} ORDER BY seq ${order} LIMIT 1`,
      path,
    )
    return Number(row?.seq)
  }
  const newest = await end('DESC')
  if (Number.isNaN(newest)) return
  do await assignPositions(dialect, query, path, backlogBatch)
  while ((await end('ASC')) <= newest)
}
