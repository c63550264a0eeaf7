/**
 * Sequences without gaps, as invoices need. A number is taken in the user's transaction, so a rollback returns it.
 *
 * The sequence's row stays locked from `next` until the transaction ends, so take the number last.
 */

import { requireNode, requireText } from '../../../core/options/arguments.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import type {
  Joined,
  PartTables,
  Transaction,
  TransactionPart,
} from '../../../core/ports/transaction.ts'
import { requireNoReplay } from '../../../core/runtime/lifecycle/calls/replay.ts'
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import { ensureSchema } from '../../../core/runtime/migrations/sql-target.ts'
import { join } from '../../../core/sql/join/join.ts'
import { statements as mysqlBaseline } from './migrations/001-baseline-gapless-sequence.mysql.sql'
import { statements as postgresBaseline } from './migrations/001-baseline-gapless-sequence.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline-gapless-sequence.sqlite.sql'
import { createToolPart } from './tool-part.ts'

export interface GaplessSequence {
  /** Takes the next number, starting at 1. If `tx` rolls back, the next caller gets the same number. */
  next<Tx extends Transaction>(tx: Tx): Joined<Tx, bigint>
}

/** Names are compared exactly, so they are bytes in MariaDB. */
export const gaplessSequenceTables: PartTables = {
  postgres: postgresBaseline,
  mysql: mysqlBaseline,
  sqlite: sqliteBaseline,
}

export const gaplessSequenceSchema: SqlSchema = {
  name: 'gapless-sequence',
  baseline: gaplessSequenceTables,
  migrations: [],
}

/**
 * Defines a sequence without gaps in your own SQL database, for example for invoice numbers.
 *
 * Other callers wait from `next` until your transaction ends, so take the number last.
 *
 * @example
 * const invoiceNumbers = gaplessSequence(node, 'invoice')
 * const number = await invoiceNumbers.next(tx)
 */
export function gaplessSequence(node: HoldfastNode, name: string): GaplessSequence {
  requireNode(node)
  requireText('name of the gapless sequence', name, 100)
  const path = `${node.namespace}/${name}`
  async function prepareTable(): Promise<void> {
    const database = await node.port('database')
    await ensureSchema(node, database, gaplessSequenceSchema)
    // Create the row in advance. In InnoDB, transactions that wait for a new row deadlock if its insert is rolled back.
    if (database.dialect !== 'mysql') return
    const values = [path]
    const { rows } = await database.run({
      text: 'SELECT 1 FROM holdfast_sequence WHERE name = ?',
      values,
    })
    if (rows.length > 0) return
    await database.run({
      text: 'INSERT IGNORE INTO holdfast_sequence (name, number) VALUES (?, 0)',
      values,
    })
  }
  const create = (): GaplessSequence & Part =>
    createToolPart(
      `gapless sequence "${name}"`,
      (requireOpen) => ({
        next<Tx extends Transaction>(tx: Tx): Joined<Tx, bigint> {
          requireOpen()
          node.nameClaims?.assert('gapless-sequence', name)
          requireNoReplay(tx, `next() of the gapless sequence "${name}"`)
          return join(
            tx,
            function* (dialect): TransactionPart<bigint> {
              const { rows } =
                dialect === 'mysql' ? yield* nextInMysql(path) : yield incrementStatement(path)
              return BigInt(String(rows[0]?.number))
            },
            node.databaseSchema,
          )
        },
      }),
      prepareTable,
    )
  return node.part('gapless-sequence', name, {}, create)
}

const incrementStatement = (path: string) => ({
  text: `INSERT INTO holdfast_sequence AS held (name, number) VALUES (?, 1)
    ON CONFLICT (name) DO UPDATE SET number = held.number + 1
    RETURNING CAST(number AS TEXT) AS number`,
  values: [path],
})

/** The upsert holds the row, and a locking read sees it whatever the isolation level. */
function* nextInMysql(path: string): TransactionPart<{
  readonly rows: readonly Readonly<Record<string, unknown>>[]
}> {
  yield {
    text: `INSERT INTO holdfast_sequence (name, number) VALUES (?, 1)
      ON DUPLICATE KEY UPDATE number = number + 1`,
    values: [path],
  }
  return yield {
    text: 'SELECT CAST(number AS CHAR) AS number FROM holdfast_sequence WHERE name = ? FOR UPDATE',
    values: [path],
  }
}
