/**
 * Lists, redrives and discards the dead letters of an outbox. The relay then releases their keys: see `dead-rows.ts`.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode, Page } from '../../../core/ports/node.ts'
import type { PartStatement, SqlDialect } from '../../../core/ports/transaction.ts'
import { checkDiscard, listDeadLetters } from '../dispatch/dead-letter-page.ts'
import { deleteRows, moveRow, type OutboxRow, parseRow, selectDead } from './outbox-table.ts'

export interface OutboxDeadLetter {
  readonly id: string
  /** The destination, such as `queue/orders`. */
  readonly to: string
  readonly reason: string
}

interface DeadLetterMethods {
  deadLetters(page?: Page): AsyncIterable<OutboxDeadLetter>
  redrive(ids: readonly string[] | 'all'): Promise<number>
  discard(ids: readonly string[]): Promise<number>
}

const pageMax = 100

export function createDeadLetterMethods(
  node: HoldfastNode,
  path: string,
  open: () => Promise<DatabaseStore>,
): DeadLetterMethods {
  const deadPath = `${path}.dead`

  async function* listRows(page?: Page): AsyncIterable<OutboxRow> {
    const database = await open()
    let remaining = page?.limit ?? Number.POSITIVE_INFINITY
    let isSkipping = page?.after !== undefined
    for (let after: OutboxRow['seq'] = 0; remaining > 0;) {
      const { rows } = await database.run(selectDead(path, after, pageMax))
      for (const row of rows.map(parseRow)) {
        after = row.seq
        if (!isSkipping && remaining > 0) {
          remaining -= 1
          yield row
        }
        if (row.id === page?.after) isSkipping = false
      }
      if (rows.length < pageMax) return
    }
  }

  async function* select(ids: readonly string[] | 'all'): AsyncIterable<OutboxRow> {
    const selected = ids === 'all' ? undefined : new Set(ids)
    for await (const row of listRows()) if (selected?.has(row.id) ?? true) yield row
  }

  async function changeEach(
    rows: AsyncIterable<OutboxRow> | readonly OutboxRow[],
    statementFor: (dialect: SqlDialect, row: OutboxRow) => PartStatement,
  ): Promise<number> {
    const database = await open()
    let count = 0
    for await (const row of rows)
      count += (await database.run(statementFor(database.dialect, row))).changed
    if (count > 0) database.notify(path)
    return count
  }

  return {
    deadLetters: (page) =>
      listDeadLetters(node, page, async function* () {
        for await (const { id, target, reason } of listRows(page)) {
          yield {
            id,
            to: target,
            reason: reason === null ? '' : node.encryption.decrypt(reason, ['reason', path]),
          }
        }
      }),
    async redrive(ids) {
      if (ids !== 'all' && !Array.isArray(ids)) {
        throw new InvalidArgumentError(`ids are ${shownValue(ids)}; expected a list, or 'all'`)
      }
      return changeEach(select(ids), (dialect, row) => moveRow(dialect, deadPath, path, row, null))
    },
    async discard(ids) {
      checkDiscard(ids)
      const rows: OutboxRow[] = []
      for await (const row of select(ids)) rows.push({ ...row, message: '' })
      // Newest first, or the relay could send a row that waits behind a deleted one.
      return changeEach(rows.reverse(), (dialect, row) => deleteRows(dialect, deadPath, [row]))
    },
  }
}
