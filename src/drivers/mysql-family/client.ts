/**
 * The driver's connection to MySQL or MariaDB: stored procedures and statements over the user's mysql2 pool.
 *
 * A write of several statements is a procedure, which runs its own transaction at READ COMMITTED. A call is therefore one
 * round trip, and the pool's connections keep the user's settings.
 */

import { errorMessage } from '../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  InvalidArgumentError,
  isHoldfastError,
  UnavailableError,
} from '../../core/errors/errors.ts'
import { isMysqlReadOnly } from '../../core/errors/mysql-outcome.ts'
import { reportFindings } from '../../core/ports/data/server-findings.ts'
import type { DriverContext } from '../../core/ports/driver.ts'
import { type OpenOnce, openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { noteMissingSnapshotCheck } from '../../core/runtime/text/snapshot-check.ts'
import { batchBytesMin, createByteLimits } from '../shared/connection/byte-limits.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'
import { requireFits } from './packets.ts'
import { createPolls, type Polls } from './polls.ts'
import { procedureName } from './schema.ts'
import {
  type CheckedConnections,
  type CheckedConnectionsOptions,
  createCheckedConnections,
  type StatementOptions,
} from './server/checked-connections.ts'
import { errnoOf, isTooLarge, type Product } from './server/errors.ts'
import { type Mysql2Pool, queryRows, rowOptions } from './server/mysql2.ts'
import {
  findRefusalReason,
  readSettings,
  type ServerSettings,
  serverFindings,
  serverKindOf,
} from './server/preflight.ts'
import { type ServerKind, withMysqlCollation } from './sql.ts'

export { toMysqlError } from './server/errors.ts'
export type { Mysql2Pool, Mysql2PoolConnection } from './server/mysql2.ts'

export interface MysqlConnectionOptions extends Pick<CheckedConnectionsOptions, 'beforeStatement'> {
  readonly runtime: Pick<Runtime, 'clock' | 'timers'>
  /** Default: `'MariaDB'`. */
  readonly product?: Product
  /** Brings the schema up to date, before the first query or call. */
  readonly prepare?: (server: ServerKind) => Promise<unknown>
  /** Created after `prepare`, for a store that is used without the driver. */
  readonly tables?: readonly string[]
  /** A statement without a response for this long is cancelled. Default: 5_000. */
  readonly responseTimeoutMs?: number
  /** Receives background failures. By default they are not reported. */
  readonly outages?: Outages
  /** Receives the findings about the server, and `storeEmptied`. */
  readonly context?: Pick<DriverContext, 'namespace' | 'observer'>
}

export type MysqlValue = string | number | bigint | null

/** @throws {UnavailableError} the statement had no effect. @throws {OutcomeUnknownError} it may have. */
export interface MysqlStatements {
  /** One statement, with autocommit. */
  query<Row>(text: string, values?: readonly MysqlValue[]): Promise<readonly Row[]>
  /**
   * Calls a procedure by its name in `routines/`, and retries it after a deadlock.
   * @returns a list of rows for each of its result sets.
   */
  call(procedure: string, values: readonly MysqlValue[]): Promise<readonly (readonly unknown[])[]>
}

export interface MysqlConnection extends MysqlStatements, Polls {
  readonly product: Product
  /** For heartbeats and acknowledgements: they have a reserved connection, and go before other statements. */
  readonly urgent: MysqlStatements
  /** For statements that do not need the driver's tables. */
  readonly connections: CheckedConnections
  /** Reads the server's settings once, and reports those that are unsafe. */
  settings(): Promise<ServerSettings>
  /** Brings the schema up to date, as the first statement would. */
  prepare(): Promise<void>
  /**
   * Registers a schema that only some services need. The returned function runs `prepare` once, and it is rerun if tables
   * disappear.
   */
  prepareLater(prepare: (server: ServerKind) => Promise<unknown>): OpenOnce<void>
  /** Reports that something which this process had seen is no longer stored. */
  reportReset(lost: string): void
  readonly sized: SizedBatch
  /** Reports failures of the stores' background work. */
  readonly outages: Outages
  /** Cancels the statements in flight. The pool stays open: it is the user's. */
  close(): Promise<void>
}

const deadlockRetriesMax = 20
/** A changed snapshot, and a deadlock. */
const deadlockCodes: readonly unknown[] = [1020, 1213]
/** `SET TRANSACTION` in a procedure fails with this if the connection already has an open transaction. */
const transactionInProgress = 1568
/** No such table, no such procedure. */
const missingObjectCodes: readonly unknown[] = [1146, 1305]
/** The stores read `BIGINT` columns as numbers, and cast those that may not fit. */
const numberOptions = { supportBigNumbers: false, bigNumberStrings: false }

export function createMysqlConnection(
  pool: Mysql2Pool,
  options: MysqlConnectionOptions,
): MysqlConnection {
  const { runtime, product = 'MariaDB', prepare, tables = [], context } = options
  const { responseTimeoutMs: withinMs = 5_000, outages = unreported, beforeStatement } = options
  const driver = product.toLowerCase()
  const connections = createCheckedConnections(pool, { runtime, product, outages, beforeStatement })
  /** A procedure takes its row locks before it commits, so this timeout is `not-applied`. MySQL has no such clause. */
  const rowLockTimeout = `set statement innodb_lock_wait_timeout = ${Math.max(1, Math.floor(withinMs / 1_000) - 1)} for `
  const reportReset = (lost: string): void =>
    context?.observer.event('storeEmptied', { driver, namespace: context.namespace, lost })

  const settings = openOnce(async () => {
    const current = await connections.use({ withinMs }, readSettings)
    if (context) reportFindings(context.observer, driver, serverFindings(current))
    const hasSnapshotCheck = current.innodb_snapshot_isolation !== undefined
    if (!hasSnapshotCheck && serverKindOf(current.version) === 'mariadb') noteMissingSnapshotCheck()
    return current
  })

  /** The steps of `prepareLater` that have run, and must run again if the tables disappear. */
  const extraSchemaSteps: ((server: ServerKind) => Promise<unknown>)[] = []
  /** This runs on first use, because a service that only joins transactions needs no tables, nor the privilege to create them. */
  const ensureReady = openOnce(async () => {
    const current = await settings()
    const refusal = findRefusalReason(current)
    if (refusal !== undefined) {
      settings.forget()
      throw new ConfigurationError(`${product}: ${refusal}`)
    }
    const server = serverKindOf(current.version)
    await prepare?.(server)
    for (const step of extraSchemaSteps) await step(server)
    for (const text of tables) {
      await connections.use({ withinMs }, (connection) => queryRows(connection, text))
    }
    return server
  })

  /** Runs a statement. It retries after a deadlock, and once after missing tables or a demoted primary. */
  async function execute(
    statementOptions: StatementOptions,
    text: string,
    parameters: readonly MysqlValue[],
  ): Promise<unknown> {
    const values = parameters.map((value) => (typeof value === 'bigint' ? String(value) : value))
    for (let retries = 0; ; retries += 1) {
      const prepared = ensureReady()
      const sql =
        (await prepared) === 'mariadb' && !statementOptions.isAtomic ? rowLockTimeout + text : text
      requireFits(product, await settings(), sql, values)
      try {
        const [result] = await connections.use(statementOptions, (connection) =>
          connection.execute({ sql, values, ...numberOptions, ...rowOptions(connection) }),
        )
        return result
      } catch (error) {
        if (retries === 0 && missingObjectCodes.includes(errnoOf(error))) {
          // Of the statements that fail together, only the first reports it and starts the preparation again.
          if (ensureReady.attempt === prepared) reportReset('the tables')
          ensureReady.forget(prepared)
          continue
        }
        if (errnoOf(error) === transactionInProgress) throw leakedTransactionError(product, error)
        // The next attempt probes its connection, and fails with another error if no primary is found.
        const isDemoted = retries === 0 && isMysqlReadOnly((error as Error).cause)
        const isDeadlock = retries < deadlockRetriesMax && deadlockCodes.includes(errnoOf(error))
        if (!isDemoted && !isDeadlock) throw error
      }
    }
  }

  function createStatements(isUrgent: boolean): MysqlStatements {
    const statementOptions = { withinMs, isUrgent, needsPrimary: true }
    return {
      query: <Row>(text: string, values: readonly MysqlValue[] = []) =>
        execute({ ...statementOptions, kind: text, isAtomic: true }, text, values) as Promise<
          readonly Row[]
        >,
      async call(procedure, values) {
        const result = await execute(
          { ...statementOptions, kind: procedure },
          `call ${procedureName(procedure)}(${values.map(() => '?')})`,
          values,
        )
        // Without a select there is only a header.
        return Array.isArray(result) ? result.filter((rows) => Array.isArray(rows)) : []
      },
    }
  }

  const statements = createStatements(false)
  return {
    ...statements,
    ...createPolls(runtime.timers, async (text, values) =>
      statements.query((await ensureReady()) === 'mysql' ? withMysqlCollation(text) : text, values),
    ),
    urgent: createStatements(true),
    product,
    connections,
    settings,
    reportReset,
    sized: createSizedBatch((error) =>
      context?.observer.event('storeBatchRefused', { driver, error }),
    ),
    outages,
    prepare: async () => void (await ensureReady()),
    prepareLater: (step) =>
      openOnce(async () => {
        await step(await ensureReady())
        extraSchemaSteps.push(step)
      }),
    close: connections.close,
  }
}

/** The server calls this an invalid statement. But nothing is wrong with the call, and its connection has been replaced. */
function leakedTransactionError(product: Product, error: unknown): UnavailableError {
  const message = `${product} refused: a connection was returned to the pool with an open transaction, which is now rolled back`
  return new UnavailableError(message, { cause: (error as Error).cause })
}

/**
 * @param names the job names, queue or task whose limit applies.
 * @param run changes about `bytes` of rows that the server chooses, and all of its writes.
 * @param writes how many rows the caller has chosen. It must split them after an `InvalidArgumentError`.
 */
type SizedBatch = <Result>(
  names: readonly string[],
  run: (bytes: number) => Promise<Result>,
  writes?: number,
) => Promise<Result>

/** `KILL QUERY`, and MariaDB's `max_statement_time`. */
const timeErrors: readonly unknown[] = [1317, 1969]

/**
 * Retries a batch with fewer bytes if the server refuses its transaction as too large. A batch with writes is retried
 * once with nothing else. If its writes alone are too large, the caller gets an `InvalidArgumentError`, and splits
 * them.
 */
function createSizedBatch(report: (error: unknown) => void): SizedBatch {
  const limits = createByteLimits(
    (error) =>
      isTooLarge(error) ||
      timeErrors.includes(errnoOf(error)) ||
      (isHoldfastError(error) && error.outcome === 'unknown'),
  )
  const send: SizedBatch = async (names, run, writes = 0) => {
    const bytes = limits.current(names)
    try {
      return await limits.use(names, run)
    } catch (error) {
      // With writes, the server's own rows can be left out. Without, their limit can fall until it reaches the minimum.
      const canShrink = names.length > 0 && (writes > 0 || bytes > batchBytesMin)
      if (!isTooLarge(error) || (!canShrink && writes <= 1)) throw error
      report(error)
      try {
        // `limits.use` has already lowered the limit for the next `send`.
        if (canShrink) return await (writes > 0 ? run(0) : send(names, run))
      } catch (next) {
        // Group Replication also gives 3100 when a member loses its group, so the first outcome may be unknown.
        if (!isTooLarge(next) || writes <= 1) throw error
      }
      throw new InvalidArgumentError(errorMessage(error), { cause: (error as Error).cause })
    }
  }
  return send
}
