/**
 * The driver's connection to Postgres: statements and notifications over the user's pg pool or postgres.js client.
 *
 * Both clients must return the same values. Arguments are therefore text, numbers, booleans, bytes, or flat arrays of text and
 * numbers. JSON is sent as text (`$1::text::jsonb`), and statements select 64-bit values as `::text` and times as numbers.
 * Table and function names are written without a schema, and `query` gives a function its installed name.
 */

import { ClosedError } from '../../core/errors/errors.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { postgresMigrationLock } from '../../core/runtime/migrations/sql-statements.ts'
import { inSchema } from '../../core/runtime/text/sql-schema-names.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'
import { Dispatcher } from './connection/dispatcher.ts'
import type { BorrowedConnection } from './connection/lanes.ts'
import { createSessionSource, type SessionSource } from './connection/sessions.ts'
import {
  createStatementBuilder,
  type PostgresArgument,
  type SessionTraits,
} from './connection/statements.ts'
import { Subscriber } from './connection/subscriber.ts'
import { watchTableGrowth } from './connection/table-growth.ts'
import type { PostgresClient, PostgresListener } from './server/client-types.ts'
import { isCancelledRowWait, mapMissingTable, sqlStateOf } from './server/errors.ts'

export { digest, type PostgresArgument, type PostgresValue } from './connection/statements.ts'
export type {
  PgPool,
  PgPoolClient,
  PostgresClient,
  PostgresJs,
  PostgresListener,
} from './server/client-types.ts'

export const pollMsDefault = 500

export interface PostgresConnectionOptions {
  readonly timers: Timers
  /** A statement without a response for this long is cancelled. Default: 5_000. */
  readonly responseTimeoutMs?: number
  /** `false` disables prepared statements. By default they are used unless `adapt` detects a pooler. */
  readonly isPrepared?: boolean
  /** Receives background failures. By default they are not reported. */
  readonly outages?: Outages
  /** Reaches the same database without a pooler. For `LISTEN` and urgent statements. */
  readonly direct?: PostgresClient | undefined
  readonly schema?: string | undefined
  readonly pollMs?: number | undefined
  /** Called when notifications turn out not to arrive, so that listeners must poll. */
  readonly onPolling?: () => void
}

/** The defaults of a session of the pool. */
export interface SessionDefaults {
  /** `false`: a pooler or another proxy is between the pool and the server. */
  readonly isDirect: boolean
  readonly isolation: string
  readonly synchronousCommit: string
}

export interface PostgresStatements {
  /**
   * Runs one statement in its own transaction at READ COMMITTED. It never waits behind the user's queries, and is retried
   * after a deadlock.
   * @throws {UnavailableError} if the statement had no effect.
   * @throws {OutcomeUnknownError} if no response arrived.
   */
  query<Row>(text: string, values?: readonly PostgresArgument[]): Promise<readonly Row[]>
}

export interface PostgresConnection extends PostgresStatements {
  /** For heartbeats and acknowledgements: they have a reserved connection, and go before other statements. */
  readonly urgent: PostgresStatements
  /** One statement without arguments, never prepared. */
  queryUnprepared<Row>(text: string): Promise<readonly Row[]>
  /** Runs a DDL script without arguments in one transaction, under the migration lock. */
  migrate(script: string): Promise<void>
  /** Uses one connection for all channels, and reports its outages. Behind a pooler only `missed` is called. */
  listen(channel: string, listener: PostgresListener): Promise<() => void>
  /** Whether notifications arrive now. They do not behind a pooler, or while their connection is replaced. */
  isListening(): boolean
  /**
   * Inspects a session of the pool, and from then on sends statements in a form that works there.
   * @param columns extra columns to select in the same statement.
   */
  adapt<Row = unknown>(columns?: readonly string[]): Promise<SessionDefaults & Row>
  /** From now on, `check` precedes each statement on its connection. */
  beforeStatement(check: ConnectionCheck): void
  /** How many statements have succeeded while others waited for a connection. */
  queueProgress(): number
  /** Opens connections whose session state lasts, unless they go through a pooler. */
  readonly sessions: SessionSource
  /** Reports failures of the stores' background work. */
  readonly outages: Outages
  /** Cancels the statements in flight. Never rejects. */
  close(): Promise<void>
}

/** @returns a promise if the statement must wait. */
type ConnectionCheck = (connection: BorrowedConnection) => Promise<void> | undefined

const deadlock = '40P01'
/** Each deadlock costs the server's `deadlock_timeout`, a second by default. */
const deadlockRetriesMax = 5

const defaultsQuery = `select pg_backend_pid() as pid, current_setting('default_transaction_isolation') as isolation,
  current_setting('synchronous_commit') as commit, current_setting('synchronous_standby_names') as standbys`
interface DefaultsRow {
  readonly pid: number
  readonly isolation: string
  readonly commit: string
  readonly standbys: string
}

export function createPostgresConnection(
  client: PostgresClient,
  options: PostgresConnectionOptions,
): PostgresConnection {
  const { timers, responseTimeoutMs = 5_000, outages = unreported, direct, schema } = options
  const { isPrepared: mayPrepare = true, pollMs = pollMsDefault } = options
  /** Shared with the statement builder and the dispatcher. `adapt`, `adaptToError` and `onTested` change it in place. */
  const traits: SessionTraits = {
    isPrepared: mayPrepare,
    setsIsolation: false,
    setsDurability: false,
    hasSynchronousStandby: false,
  }
  const buildStatement = createStatementBuilder(traits, schema)
  const sessions = createSessionSource(client)
  const directSessions = direct && createSessionSource(direct)
  const outage = outages('a connection to Postgres')
  const connections = new Dispatcher({
    client,
    sessions,
    directSessions,
    traits,
    timers,
    responseTimeoutMs,
    outage,
  })
  const growth = watchTableGrowth({ timers, schema, query: run })
  let check: ConnectionCheck | undefined
  let isClosed = false

  function requireOpen(): void {
    if (isClosed) throw new ClosedError('the connection to Postgres was closed')
  }

  /** A setting or a pooler may change while the process runs. @returns whether statements have a new form. */
  function adaptToError(error: unknown): boolean {
    const state = sqlStateOf(error)
    // A serialization failure, so the session's default is no longer READ COMMITTED.
    if (state === '40001') traits.setsIsolation = true
    // The prepared statement is missing, or already exists.
    else if (state === '26000' || state === '42P05') traits.isPrepared = false
    else return false
    return true
  }

  /**
   * Sends a statement. It is retried after a lost lock, and once in a new form. Each of those errors has rolled it back.
   * @param values `undefined` for a statement that must not be prepared.
   */
  async function run<Row>(
    text: string,
    values: readonly PostgresArgument[] | undefined,
    isUrgent = false,
  ): Promise<readonly Row[]> {
    const send = (): Promise<readonly unknown[]> => {
      requireOpen()
      notifications.onStatement()
      const statement = buildStatement(text, values)
      // Two steps may precede the statement on its connection: `check`, and discarding plans that a table has outgrown. Each
      // returns a promise only if it has work, so that the usual statement is sent without a delay.
      const sendOn = (connection: BorrowedConnection): Promise<readonly unknown[]> => {
        const discarding =
          statement.name === undefined ? undefined : growth.beforeStatement(connection)
        return discarding?.then(() => connection.send(statement)) ?? connection.send(statement)
      }
      const work: typeof sendOn = (connection) =>
        check?.(connection)?.then(() => sendOn(connection)) ?? sendOn(connection)
      return connections.run(work, { text, isUrgent })
    }
    let hasAdapted = false
    for (let deadlocks = 0; ;) {
      try {
        return (await send()) as readonly Row[]
      } catch (error) {
        const hasLostLock = sqlStateOf(error) === deadlock || isCancelledRowWait(error)
        if (hasLostLock && deadlocks < deadlockRetriesMax) deadlocks += 1
        else if (!hasAdapted && adaptToError(error)) hasAdapted = true
        else throw error
      }
    }
  }

  const notifications = new Subscriber({
    timers,
    pollMs,
    sessions: directSessions ?? sessions,
    outage: outages('the LISTEN connection to Postgres'),
    notify: (text) => run(text, undefined),
    query: run,
    onLost: () => connections.closeIdle(),
    onTested(isHeard) {
      if (!isHeard) options.onPolling?.()
      // The pooler is in session mode, so prepared statements work.
      else if (direct === undefined) traits.isPrepared = mayPrepare
    },
  })

  return {
    outages,
    sessions: directSessions ?? sessions,
    query: (text, values = []) => run(text, values),
    urgent: { query: (text, values = []) => run(text, values, true) },
    queryUnprepared: (text) => run(text, undefined),
    beforeStatement(given) {
      check = given
    },
    async migrate(script) {
      // One message is one transaction, so a failure leaves none open on a connection of the pool.
      await run(`select pg_advisory_xact_lock(${postgresMigrationLock}); ${script}`, undefined)
    },
    async listen(channel, listener) {
      requireOpen()
      return notifications.listen(channel, listener)
    },
    queueProgress: () => connections.queueProgress(),
    isListening: () => notifications.isListening(),
    async adapt<Row>(columns: readonly string[] = []) {
      const text = inSchema([defaultsQuery, ...columns].join(', '), schema)
      const defaults = await connections.run(
        async ({ send, announcedPid }) => {
          const [row] = (await send({ text })) as [DefaultsRow & Row]
          traits.hasSynchronousStandby = row.standbys !== ''
          return { ...row, isDirect: row.pid === announcedPid, synchronousCommit: row.commit }
        },
        { text, isUrgent: false },
      )
      traits.isPrepared = mayPrepare && defaults.isDirect
      traits.setsIsolation = ['repeatable read', 'serializable'].includes(defaults.isolation)
      traits.setsDurability = defaults.synchronousCommit === 'off'
      return defaults
    },
    /** The pool stays open: it is the user's. */
    close() {
      isClosed = true
      notifications.end()
      return connections.close()
    },
  }
}

/** To a store, a missing table is an outage and not a mistake of its caller. */
export function withMissingTableErrors(connection: PostgresConnection): PostgresConnection {
  const wrap = ({ query }: PostgresStatements): PostgresStatements => ({
    query: <Row>(...statement: Parameters<typeof query>) =>
      query<Row>(...statement).catch((error: unknown) => Promise.reject(mapMissingTable(error))),
  })
  return { ...connection, ...wrap(connection), urgent: wrap(connection.urgent) }
}
