/**
 * Runs one batch on one connection. The Node runtime and the simulator both use this code, so a batch behaves the same in
 * both.
 *
 * A batch runs in a savepoint of a transaction that the caller opens and commits. A refused or failed batch is undone without
 * affecting the others in that transaction. However, some errors (disk full, an I/O error, RAISE(ROLLBACK)) make SQLite roll
 * back the whole transaction. Then `transactionLost` is true, and the caller must start again.
 */
import { type HoldfastError, InvalidArgumentError } from '../../errors/errors.ts'
import type { SqlBatch, SqlOutcome, SqlResult, SqlRow, SqlStatement, SqlValue } from '../sql.ts'
import { onlyReads, parameterCount } from '../text/sql-text.ts'
import { toBatchError } from './sql-failure.ts'
import { SqliteFailure, type SyncDatabase, type SyncStatement, sqliteCodes } from './sqlite.ts'

export type BatchResult =
  /** Took effect, in the open transaction. */
  | { readonly kind: 'applied'; readonly outcome: SqlOutcome }
  /** An expectation was not met, and the batch was undone. */
  | { readonly kind: 'refused'; readonly outcome: SqlOutcome }
  | {
      readonly kind: 'failed'
      readonly error: HoldfastError
      /** The transaction around the batch is gone, with all that ran in it before. */
      readonly transactionLost: boolean
    }

export interface BatchRunner {
  /**
   * Runs a batch that `requireBatch` has accepted. The caller has opened a transaction (`BEGIN
   * IMMEDIATE` for a write); a read may also run in the middle of a write transaction.
   */
  run(batch: SqlBatch): BatchResult
  /** The same without a savepoint: unless it applied, the caller rolls back the whole transaction. */
  runBare(batch: SqlBatch): BatchResult
}

/** The size of each connection's statement cache. The most recently used half is always kept. */
const statementsCachedMax: number = 500

export function batchRunner(database: SyncDatabase): BatchRunner {
  const prepare = statementCache(database)

  function runStatements(batch: SqlBatch): SqlOutcome {
    const results: SqlResult[] = []
    let index = -1
    for (const statement of batch.statements) {
      index += 1
      const { arity, sync, writes } = prepare(statement.sql)
      const parameters = statement.parameters ?? []
      if (parameters.length !== arity) throw parameterCountError(index, parameters.length, arity)
      // Not `PRAGMA query_only`: each switch of it makes SQLite prepare all statements again.
      if (writes && batch.mode === 'read') {
        throw new SqliteFailure(sqliteCodes.readOnly, `statement ${index} writes`)
      }
      const { rows, changes } = sync.run(parameters.map(toBindValue))
      const result = { rows: convertRows(rows, statement), changes }
      results.push(result)
      const rowCount = rows.length > 0 ? rows.length : changes
      if (statement.expect !== undefined && rowCount !== statement.expect) {
        return { results, refusedAt: index }
      }
    }
    return { results }
  }

  function undo(): boolean {
    try {
      database.exec('ROLLBACK TO holdfast_batch')
      database.exec('RELEASE holdfast_batch')
      return true
    } catch {
      return false // no such savepoint: SQLite has already rolled back everything
    }
  }

  function write(batch: SqlBatch): BatchResult {
    try {
      database.exec('SAVEPOINT holdfast_batch')
      const outcome = runStatements(batch)
      if (outcome.refusedAt === undefined) {
        database.exec('RELEASE holdfast_batch')
        return { kind: 'applied', outcome }
      }
      if (undo()) return { kind: 'refused', outcome }
      throw new InvalidArgumentError('the batch ended the transaction around it')
    } catch (cause) {
      return { kind: 'failed', error: toBatchError(cause), transactionLost: !undo() }
    }
  }

  function runBare(batch: SqlBatch): BatchResult {
    try {
      const outcome = runStatements(batch)
      return { kind: outcome.refusedAt === undefined ? 'applied' : 'refused', outcome }
    } catch (cause) {
      return { kind: 'failed', error: toBatchError(cause), transactionLost: false }
    }
  }

  return { run: (batch) => (batch.mode === 'read' ? runBare(batch) : write(batch)), runBare }
}

interface CachedStatement {
  readonly arity: number
  readonly sync: SyncStatement
  readonly writes: boolean
}

/** A cached statement stays prepared over schema changes: SQLite prepares it again by itself. */
function statementCache(database: SyncDatabase): (sql: string) => CachedStatement {
  let recent = new Map<string, CachedStatement>()
  let earlier: ReadonlyMap<string, CachedStatement> = new Map()
  return (sql) => {
    const cached = recent.get(sql)
    if (cached) return cached
    const statement = earlier.get(sql) ?? {
      arity: parameterCount(sql),
      sync: database.prepare(sql),
      writes: !onlyReads(sql),
    }
    if (recent.size >= statementsCachedMax / 2) {
      earlier = recent
      recent = new Map()
    }
    recent.set(sql, statement)
    return statement
  }
}

/** Binds whole numbers as integers. Otherwise the library would store 1 as 1.0. */
function toBindValue(value: SqlValue): SqlValue {
  return typeof value === 'number' && Number.isSafeInteger(value) ? BigInt(value) : value
}

const noRows: readonly SqlRow[] = []

function convertRows(rows: readonly SqlRow[], { integers }: SqlStatement): readonly SqlRow[] {
  if (rows.length === 0) return noRows
  return rows.map((row) => {
    const converted: Record<string, SqlValue> = {}
    for (const column of Object.keys(row)) {
      const value = row[column] as SqlValue
      if (typeof value === 'bigint') {
        converted[column] = integers === 'bigint' ? value : toNumber(column, value)
      } else converted[column] = value instanceof Uint8Array ? new Uint8Array(value) : value
    }
    return converted
  })
}

const safeMax = BigInt(Number.MAX_SAFE_INTEGER)

function toNumber(column: string, value: bigint): number {
  if (value <= safeMax && value >= -safeMax) return Number(value)
  throw new InvalidArgumentError(
    `column "${column}" holds an integer past 2^53, which a number cannot; ask for integers: 'bigint'`,
    { details: { column } },
  )
}

function parameterCountError(index: number, got: number, expected: number): InvalidArgumentError {
  return new InvalidArgumentError(
    `statement ${index} has ${expected} parameters, ${got} were given`,
    { details: { statement: index, expected, got } },
  )
}
