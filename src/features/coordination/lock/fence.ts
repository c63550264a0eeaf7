/**
 * Fencing at the protected resource. The table records the largest token seen for each name and rejects smaller ones, which
 * stops a holder that was paused and has lost its lock.
 *
 * Call `fence` first in the transaction that writes. If the write depends on a read under the lock, call it in the reading
 * transaction too. Otherwise the old holder's late write can still pass after the new holder's read, and is then overwritten.
 *
 * `fence` joins a transaction of the user's client. `acceptFence` does the same in a batch of `sqliteDatabase`:
 *
 *     await orders.run({ statements: [
 *       acceptFence('orders', 'order/42', lock.token),
 *       { sql: 'UPDATE orders SET paid = 1 WHERE id = ?1', parameters: [42] },
 *     ] }) // refusedAt === 0 means that the token is stale
 *
 * Of two fenced transactions for one name, the one with the smaller token is never applied after the other. Unfenced writes
 * are not protected.
 */

import { LeaseLostError } from '../../../core/errors/errors.ts'
import { requireBigint, requireObject, requireText } from '../../../core/options/arguments.ts'
import type {
  Joined,
  PartTables,
  SqlDialect,
  Transaction,
  TransactionPart,
} from '../../../core/ports/transaction.ts'
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import { requireSchemaName } from '../../../core/runtime/text/sql-schema-names.ts'
import { joinLeased, locking } from '../../../core/sql/leased-row/leased-row.ts'
import { markedRowsMax } from '../../../core/sql/leased-row/postgres-locks.ts'
import type { LeasedRow, RowHolder } from '../../../core/sql/leased-row/types.ts'
import { statements as mysqlBaseline } from './migrations/001-baseline-fence.mysql.sql'
import {
  statements as postgresBaseline,
  script as postgresScript,
} from './migrations/001-baseline-fence.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline-fence.sqlite.sql'
import { tokenHolder } from './token-holder.ts'

/**
 * The DDL of the table `holdfast_fence` for Postgres and SQLite. It is idempotent. The table keeps one row for each
 * name.
 */
export const fenceTable: string = postgresScript

/** The DDL of the table `holdfast_fence` for each SQL dialect. */
export const fenceTables: PartTables = {
  postgres: postgresBaseline,
  sqlite: sqliteBaseline,
  mysql: mysqlBaseline,
}

export const fenceSchema: SqlSchema = { name: 'fence', baseline: fenceTables, migrations: [] }

export interface Fenced {
  /**
   * The source of the tokens, usually the namespace. Tokens from different engines are not comparable. 1 to 100
   * characters.
   */
  readonly space: string
  /** The protected resource, usually the name of the lock. 1 to 512 characters. */
  readonly name: string
  /** The fencing token, 1 to 2^63 - 1. */
  readonly token: bigint
  /**
   * The Postgres schema of the table `holdfast_fence`. That of the first fence counts for all.
   * @defaultValue the `search_path`
   */
  readonly schema?: string | undefined
}

/**
 * Checks fencing tokens in your SQL transaction, and records them when it commits. A token passes unless a larger one
 * has been recorded for its name. Call it first; the rows of the names stay locked until the transaction ends. A transaction
 * with a smaller token that keeps a row for 3 seconds is ended.
 * @throws {LeaseLostError} a token is stale. Roll back.
 */
export function fence<Tx extends Transaction>(
  tx: Tx,
  ...all: readonly [Fenced, ...Fenced[]]
): Joined<Tx, void> {
  return fenceHeld(
    tx,
    all.map((fenced) => ({ fenced, holder: tokenHolder })),
  )
}

export interface HeldFence {
  readonly fenced: Fenced
  readonly holder: RowHolder
  onChecked?(isAccepted: boolean): void
}

export function fenceHeld<Tx extends Transaction>(
  tx: Tx,
  all: readonly HeldFence[],
): Joined<Tx, void> {
  for (const { fenced } of all) {
    requireObject('the fence', fenced)
    const { space, name, token } = fenced
    requireText('space', space, 100)
    requireText('name', name, 512)
    requireBigint('token', token, 1n)
    requireSchemaName(fenced.schema)
  }
  function* checkAll(dialect: SqlDialect): TransactionPart<void> {
    for (const [index, { fenced, holder, onChecked }] of all.entries()) {
      const { space, name, token } = fenced
      const row = {
        name,
        table: 'holdfast_fence',
        key: { space, name },
        token,
        holder,
        // Without a gate, a second connection could not find this session.
        findsUnmarked: index >= markedRowsMax,
      }
      const isAccepted =
        dialect === 'mysql' ? yield* checkTokenInMysql(fenced, row) : yield* checkToken(fenced, row)
      onChecked?.(isAccepted)
      if (isAccepted) continue
      throw new LeaseLostError(
        `fencing token ${token} is stale: a newer holder of "${name}" has used this database; roll back`,
        { details: { name, token: String(token) } },
      )
    }
  }
  return joinLeased(tx, checkAll, all[0]?.fenced.schema)
}

function* checkToken({ space, name, token }: Fenced, row: LeasedRow): TransactionPart<boolean> {
  const { rows } = yield locking(row, {
    text: `INSERT INTO holdfast_fence AS fence (space, name, token) VALUES (?, ?, ?)
      ON CONFLICT (space, name) DO UPDATE SET token = excluded.token
      WHERE fence.token <= excluded.token RETURNING 1 AS passes`,
    values: [space, name, token],
  })
  return rows.length === 1
}

/**
 * MySQL's upsert has no WHERE, and its row count depends on client flags, so the token is read back. That read must lock,
 * because the transaction's snapshot may not show the newer token.
 *
 * InnoDB skips an update that changes nothing, and a successor recognises a holder by its write. So the stored token is
 * negated, even by a stale holder, and the second row of the same statement restores it.
 */
function* checkTokenInMysql(
  { space, name, token }: Fenced,
  row: LeasedRow,
): TransactionPart<boolean> {
  yield locking(row, {
    text: `INSERT INTO holdfast_fence (space, name, token) VALUES (?, ?, ?), (?, ?, 0)
      ON DUPLICATE KEY UPDATE token = IF(VALUES(token) = 0, ABS(token), -GREATEST(token, VALUES(token)))`,
    values: [space, name, token, space, name],
  })
  const { rows } = yield {
    text: `SELECT token <= ? AS passes FROM holdfast_fence WHERE space = ? AND name = ? FOR UPDATE`,
    values: [token, space, name],
  }
  return Number(rows[0]?.passes) === 1
}

/**
 * Returns a statement that checks a fencing token in a batch of `sqliteDatabase`. If a larger token has been recorded
 * for the name, the batch is rolled back and `refusedAt` is the index of this statement.
 * @param space the source of the tokens, usually the namespace. 1 to 100 characters.
 * @param name the protected resource, 1 to 512 characters.
 * @param token the fencing token, 1 to 2^63 - 1.
 */
export function acceptFence(space: string, name: string, token: bigint): SqlStatement {
  requireText('space', space, 100)
  requireText('name', name, 512)
  requireBigint('token', token, 1n)
  return {
    sql: `INSERT INTO holdfast_fence AS fence (space, name, token) VALUES (?1, ?2, ?3)
          ON CONFLICT (space, name) DO UPDATE SET token = excluded.token
          WHERE fence.token <= excluded.token`,
    parameters: [space, name, token],
    expect: 1,
  }
}
