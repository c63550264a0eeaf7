/**
 * Reads the outbox table for operators. It never creates the table: without one there are no rows.
 */

import type { DatabaseStore } from '../../../../core/ports/database-store.ts'
import type { PartStatement } from '../../../../core/ports/transaction.ts'
import { isMissingTable } from '../../../../core/sql/join/join.ts'
import { type OutboxRow, parseRow } from '../../../../features/messaging/outbox/outbox-table.ts'

/** The rows of one outbox: its dead letters, or those that wait. */
export interface RowFilter {
  readonly name: string
  readonly isDead: boolean
  /** Bounds of the time of `send`, both included. */
  readonly fromMs?: number | undefined
  readonly toMs?: number | undefined
}

export interface OutboxTable {
  names(): Promise<readonly string[]>
  /** Up to `countedMax`. */
  count(filter: RowFilter): Promise<number>
  /** Oldest first, without their messages. */
  page(filter: RowFilter, afterSeq: number, limit: number): Promise<readonly OutboxRow[]>
  /** Newest first, without their messages. */
  pageBefore(filter: RowFilter, beforeSeq: number, limit: number): Promise<readonly OutboxRow[]>
  /** The table has no index of ids, so this reads all rows of the outbox. */
  findByIds(
    filter: RowFilter,
    ids: readonly string[],
    hasMessages?: boolean,
  ): Promise<readonly OutboxRow[]>
}

export const countedMax = 100_000
const namesMax = 1_000

export function createOutboxTable(database: DatabaseStore, namespace: string): OutboxTable {
  const prefix = `${namespace}/`

  async function read(text: string, values: PartStatement['values']) {
    try {
      return (await database.run({ text, values })).rows
    } catch (error) {
      if (isMissingTable(error)) return []
      throw error
    }
  }

  function fromClause({ name, isDead, fromMs = 0, toMs = Number.MAX_SAFE_INTEGER }: RowFilter) {
    return {
      text: `FROM holdfast_outbox WHERE outbox = ? AND reason IS ${isDead ? 'NOT ' : ''}NULL AND at >= ? AND at <= ?`,
      values: [prefix + name + (isDead ? '.dead' : ''), fromMs, toMs],
    }
  }

  const columns = (hasMessages: boolean): string =>
    `seq, target, id, ${hasMessages ? '' : "'' AS "}message, at, reason`

  return {
    async names() {
      const names = new Set<string>()
      for (let after = prefix; names.size < namesMax;) {
        const [first] = await read(
          'SELECT outbox AS id, reason FROM holdfast_outbox WHERE outbox > ? ORDER BY outbox, seq LIMIT 1',
          [after],
        )
        const row = first && parseRow(first)
        if (!row?.id.startsWith(prefix)) break
        after = row.id
        names.add(after.slice(prefix.length, row.reason === null ? undefined : -'.dead'.length))
      }
      return [...names]
    },
    async count(filter) {
      const { text, values } = fromClause(filter)
      const [row] = await read(
        `SELECT count(*) AS n FROM (SELECT 1 AS one ${text} LIMIT ${countedMax}) counted`,
        values,
      )
      return Number(row?.n ?? 0)
    },
    async page(filter, afterSeq, limit) {
      const { text, values } = fromClause(filter)
      const statement = `SELECT ${columns(false)} ${text} AND seq > ? ORDER BY seq LIMIT ${limit}`
      return (await read(statement, [...values, afterSeq])).map(parseRow)
    },
    async pageBefore(filter, beforeSeq, limit) {
      const { text, values } = fromClause(filter)
      const statement = `SELECT ${columns(false)} ${text} AND seq < ? ORDER BY seq DESC LIMIT ${limit}`
      return (await read(statement, [...values, beforeSeq])).map(parseRow)
    },
    async findByIds(filter, ids, hasMessages = false) {
      const { text, values } = fromClause(filter)
      const list = ids.map(() => '?').join(', ')
      const statement = `SELECT ${columns(hasMessages)} ${text} AND id IN (${list}) ORDER BY seq LIMIT ${hasMessages ? 100 : 1_000}`
      return (await read(statement, [...values, ...ids])).map(parseRow)
    },
  }
}
