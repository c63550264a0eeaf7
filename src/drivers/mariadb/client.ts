/**
 * MariaDB client port: stored procedures and statements over the user's own pool of mysql2.
 *
 * What writes is a procedure: it sets READ COMMITTED for its own transaction and ends it, so that the pool's
 * connections keep the settings that the user gave them, and a call is one round trip.
 */

import { errorMessage } from '../../errors/describe-error.ts'
import {
  ClosedError,
  ConfigurationError,
  type HoldfastError,
  InvalidArgumentError,
  isHoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../errors.ts'
import type { PartValue } from '../../ports/transaction.ts'
import type { Timers } from '../../runtime/clock.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import type { MigratedDatabase } from '../../runtime/migrations/sql-target.ts'
import { answerWithin } from '../shared/answer-within.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'

/** The part of a pool of mysql2 that is used here. */
export interface Mysql2Pool {
  query(text: string, values: PartValue[]): Promise<readonly [unknown, ...unknown[]]>
  getConnection(): Promise<Mysql2PoolConnection>
}
export interface Mysql2PoolConnection {
  query(statement: Mysql2Statement): Promise<readonly [unknown, ...unknown[]]>
  execute(statement: Mysql2Statement): Promise<readonly [unknown, ...unknown[]]>
  release(): void
  destroy(): void
}
interface Mysql2Statement {
  readonly sql: string
  readonly values?: (string | number | null)[]
  readonly rowsAsArray: false
}

export interface MariadbConnectionOptions {
  readonly timers: Timers
  /** Brings the schema up to date, before the first query or call. `run` has this connection's timeout. */
  readonly prepare?: (run: MigratedDatabase['run']) => Promise<unknown>
  /** Statements to run after `prepare`, for a store that is used without the driver. */
  readonly tables?: readonly string[]
  /** A statement without an answer for so long has an unknown outcome. Default: 5_000. */
  readonly answerWithinMs?: number
  /** Default: background failures are not reported. */
  readonly outages?: Outages
}

export type MariadbValue = string | number | bigint | null

export interface MariadbConnection {
  /**
   * One statement that reads.
   * @throws {UnavailableError} it did not happen. @throws {OutcomeUnknownError} no answer came.
   */
  query<Row>(text: string, values?: readonly MariadbValue[]): Promise<readonly Row[]>
  /** Calls a procedure; again, if a deadlock has undone it. @returns a list of rows for each of its selects. */
  call(procedure: string, values: readonly MariadbValue[]): Promise<readonly (readonly unknown[])[]>
  /** For the background work of the stores. */
  readonly outages: Outages
  /** The pool stays open: it is the user's. */
  close(): void
}

const deadlockRetriesMax = 20

export function mariadbConnection(
  pool: Mysql2Pool,
  {
    timers,
    prepare,
    tables = [],
    answerWithinMs = 5_000,
    outages = unreported,
  }: MariadbConnectionOptions,
): MariadbConnection {
  let closed = false

  async function connect(): Promise<Mysql2PoolConnection> {
    if (closed) throw new ClosedError('the connection to MariaDB was closed')
    const connecting = pool.getConnection()
    const late = () =>
      void connecting.then(
        (connection) => connection.release(),
        () => {}, // said by the timeout
      )
    try {
      return await answerWithin(timers, answerWithinMs, connecting, late)
    } catch (error) {
      throw mariadbError(error, 'not sent')
    }
  }

  async function connected<Value>(
    ask: (connection: Mysql2PoolConnection) => Promise<Value>,
  ): Promise<Value> {
    const connection = await connect()
    let isSilent = false
    try {
      return await answerWithin(timers, answerWithinMs, ask(connection), () => {
        isSilent = true
        connection.destroy()
      })
    } catch (error) {
      throw mariadbError(error, 'sent')
    } finally {
      if (!isSilent) connection.release()
    }
  }

  const execute = (sql: string, values: readonly MariadbValue[]): Promise<unknown> =>
    connected(async (connection) => {
      const given = values.map((value) => (typeof value === 'bigint' ? String(value) : value))
      const [found] = await connection.execute({ sql, values: given, rowsAsArray: false })
      return found
    })

  async function make(): Promise<void> {
    const [settings] = (await execute(settingsStatement, [])) as readonly Settings[]
    requireSettings(settings as Settings)
    const run = async ({ text: sql }: { readonly text: string }) => {
      const [found] = await connected((connection) => connection.query({ sql, rowsAsArray: false }))
      return { rows: Array.isArray(found) ? found : [] }
    }
    await prepare?.(run)
    for (const text of tables) await run({ text })
  }
  /** Not when the driver opens: who only joins transactions needs none of them, nor the right to make them. */
  const ready = openOnce(make)

  return {
    outages,
    async query<Row>(text: string, values: readonly MariadbValue[] = []) {
      await ready()
      return (await execute(text, values)) as readonly Row[]
    },
    async call(procedure, values) {
      await ready()
      const sql = `call ${procedure}(${values.map(() => '?').join()})`
      for (let retries = 0; ; retries += 1) {
        try {
          const found = await execute(sql, values)
          // Without a select there is only a header.
          return Array.isArray(found) ? found.filter((rows) => Array.isArray(rows)) : []
        } catch (error) {
          if (!isDeadlock(error) || retries === deadlockRetriesMax) throw error
        }
      }
    },
    close() {
      closed = true
    },
  }
}

interface Settings {
  readonly version: string
  readonly letters: string
  readonly autocommit: number
}
const settingsStatement =
  'select version() as version, @@character_set_client as letters, @@autocommit as autocommit'

/** @throws {ConfigurationError} */
function requireSettings({ version, letters, autocommit }: Settings): void {
  const [, major = 0, minor = 0] = /(\d+)\.(\d+)\.\d+-MariaDB/i.exec(version)?.map(Number) ?? []
  if (major < 10 || (major === 10 && minor < 6)) {
    throw new ConfigurationError(
      `the server is ${version}; leases, records and queues need MariaDB 10.6 or later`,
    )
  }
  if (letters !== 'utf8mb4') {
    throw new ConfigurationError(
      `the pool uses the character set ${letters}, which loses characters; expected \`charset: 'utf8mb4'\``,
    )
  }
  if (Number(autocommit) !== 1) {
    throw new ConfigurationError('the pool has autocommit off; expected a pool with it on')
  }
}

// The server said no, and a statement alone is rolled back: lock timeout, deadlock, too many connections, read only.
const refusals = new Set([1020, 1040, 1203, 1205, 1213, 1290, 1792, 1836])
// It was stopped in the middle: shut down, interrupted, killed, out of time, or while it committed.
const interruptions = new Set([1053, 1180, 1317, 1927, 1969])

const isDeadlock = (error: unknown): boolean => {
  const { errno } = ((error as Error).cause ?? {}) as { readonly errno?: number }
  return errno === 1213 || errno === 1020
}

/** @param sent whether the question may have reached the server. */
export function mariadbError(cause: unknown, sent: 'sent' | 'not sent'): HoldfastError {
  if (isHoldfastError(cause)) return cause
  const { errno = 0, code } = Object(cause) as { errno?: number; code?: string }
  const message = errorMessage(cause)
  if (code === 'ECONNREFUSED' || refusals.has(errno)) {
    return new UnavailableError(`MariaDB refused: ${message}`, { cause })
  }
  // Numbers of the server begin at 1000; those of the system are negative.
  if (errno >= 1_000 && !interruptions.has(errno)) {
    return new InvalidArgumentError(`MariaDB: ${message}`, { cause })
  }
  return sent === 'sent'
    ? new OutcomeUnknownError(`MariaDB did not answer: ${message}`, { cause })
    : new UnavailableError(`MariaDB could not be reached: ${message}`, { cause })
}
