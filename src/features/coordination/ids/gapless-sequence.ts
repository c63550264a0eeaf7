/**
 * Sequences without gaps, as invoices need. A number is taken in the user's transaction, so a rollback returns it.
 *
 * The sequence's row stays locked from `next` until the transaction ends, so take the number last.
 *
 * A restore from a backup can set a sequence back, which would issue numbers twice. So the restore leaves *marks* in the table,
 * and `next` refuses until `continueAfter` has set the last number and removed them.
 */

import { ConfigurationError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireInteger, requireNode, requireText } from '../../../core/options/arguments.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import type {
  Joined,
  PartTables,
  SqlDialect,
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
  /**
   * Takes the next number, starting at 1. If `tx` rolls back, the next caller gets the same number.
   * @throws {ConfigurationError} the database was restored, and `continueAfter` has not been called since.
   */
  next<Tx extends Transaction>(tx: Tx): Joined<Tx, bigint>
  /**
   * Sets the last number that was issued, after a restore or an import. 0 means none.
   * @throws {InvalidArgumentError} the sequence has issued a higher number.
   */
  continueAfter<Tx extends Transaction>(tx: Tx, last: bigint | number): Joined<Tx, void>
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
 * Stored format: the names of the marks. The sequence `shop/invoice` gets the row `restored:shop%2Finvoice`. The row `restored`
 * stops all sequences, including those that the backup lacks, and the first `continueAfter` of any sequence removes it. A mark
 * has no slash, so it cannot clash with a sequence.
 */
const restoredMark = 'restored'
const markOf = (path: string): string =>
  `${restoredMark}:${path.replaceAll('%', '%25').replaceAll('/', '%2F')}`
/**
 * How often `next` looks for marks. A restore takes longer than this, so the first call after one finds them. A check in every
 * transaction would make serializable transactions of different sequences conflict.
 */
const checkEveryMs = 1_000

/** Makes every sequence of the database refuse `next`. */
export function markRestoredSql(dialect: SqlDialect): string {
  const escaped = "replace(replace(name, '%', '%25'), '/', '%2F')"
  const prefix = `'${restoredMark}:'`
  const mark = dialect === 'mysql' ? `concat(${prefix}, ${escaped})` : `${prefix} || ${escaped}`
  const into = `INTO holdfast_sequence (name, number)
    SELECT '${restoredMark}', 0 UNION ALL SELECT ${mark}, 0 FROM holdfast_sequence WHERE name LIKE '%/%'`
  return dialect === 'mysql' ? `INSERT IGNORE ${into}` : `INSERT ${into} ON CONFLICT DO NOTHING`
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
  const title = `gapless sequence "${name}"`
  const marks = [restoredMark, markOf(path)]
  let checksFromMs = Number.NEGATIVE_INFINITY

  function* next(dialect: SqlDialect): TransactionPart<bigint> {
    const number = yield* increment(dialect, path)
    const nowMs = node.runtime.clock.monotonicMs()
    if (nowMs < checksFromMs) return number
    const text = 'SELECT 1 AS found FROM holdfast_sequence WHERE name IN (?, ?)'
    if ((yield { text, values: marks }).rows.length > 0) {
      yield setStatement(path, number - 1n) // the caller may still commit
      throw new ConfigurationError(
        `the ${title} was restored at number ${number - 1n}, and may have issued later ones; call continueAfter(tx, last) with the last number that was issued`,
      )
    }
    checksFromMs = nowMs + checkEveryMs
    return number
  }

  function* continueAfter(dialect: SqlDialect, last: bigint): TransactionPart<void> {
    // The increment creates and locks the row. It is undone before any error, because the caller may still commit.
    const stored = (yield* increment(dialect, path)) - 1n
    yield setStatement(path, last < stored ? stored : last)
    if (last < stored)
      throw new InvalidArgumentError(
        `last is ${last}; expected at least ${stored}, which the ${title} has issued`,
      )
    yield { text: 'DELETE FROM holdfast_sequence WHERE name IN (?, ?)', values: marks }
  }

  const create = (): GaplessSequence & Part =>
    createToolPart(
      title,
      (requireOpen) => {
        function admit(tx: Transaction, method: string): void {
          requireOpen()
          node.nameClaims?.assert('gapless-sequence', name)
          requireNoReplay(tx, `${method}() of the ${title}`)
        }
        return {
          next<Tx extends Transaction>(tx: Tx): Joined<Tx, bigint> {
            admit(tx, 'next')
            return join(tx, next, node.databaseSchema)
          },
          continueAfter<Tx extends Transaction>(tx: Tx, last: bigint | number): Joined<Tx, void> {
            admit(tx, 'continueAfter')
            requireInteger(
              'last',
              typeof last === 'bigint' ? Number(last) : last,
              0,
              Number.MAX_SAFE_INTEGER,
            )
            return join(tx, (dialect) => continueAfter(dialect, BigInt(last)), node.databaseSchema)
          },
        }
      },
      prepareTable,
    )
  return node.part('gapless-sequence', name, {}, create)
}

function* increment(dialect: SqlDialect, path: string): TransactionPart<bigint> {
  const { rows } = dialect === 'mysql' ? yield* nextInMysql(path) : yield incrementStatement(path)
  return BigInt(String(rows[0]?.number))
}

const setStatement = (path: string, number: bigint) => ({
  text: `UPDATE holdfast_sequence SET number = ${number} WHERE name = ?`,
  values: [path],
})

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
