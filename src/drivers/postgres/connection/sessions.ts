/**
 * The driver's dedicated connections, opened with the settings of the user's client. They can be closed individually, never
 * wait behind the user's queries, and do not keep the process alive.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { unref } from '../../../core/runtime/lifecycle/process-hold.ts'
import { canPipeline, sendPipelined } from '../../../core/sql/pg-pipeline.ts'
import { guardClient } from '../../shared/connection/client-errors.ts'
import type { PgPool, PgPoolClient, PostgresClient, PostgresJs } from '../server/client-types.ts'
import {
  type BackendKey,
  type PostgresJsAddress,
  sendCancelRequest,
  sendPlainCancelRequest,
} from './cancel-request.ts'

/** A statement that changes a setting for one transaction. */
export interface LocalSetting {
  readonly text: string
  /** For a pipeline, where `text` would log a warning. */
  readonly pipelined: string
}

export interface Statement {
  readonly text: string
  readonly values?: unknown[]
  /** Prepares it under this name. */
  readonly name?: string
  readonly settings?: readonly LocalSetting[]
}

export interface Session {
  /** @returns the rows of the last statement in the text. Errors are those of the client. */
  send(statement: Statement): Promise<readonly unknown[]>
  /**
   * Asks the server to cancel the statement in flight. Close the session afterwards: a late request would cancel the next one.
   * @returns when the server has received the request.
   */
  cancel(timers: Timers): Promise<void>
  /** The process id given at login. A pooler invents one, so it differs from `pg_backend_pid()`. */
  readonly announcedPid: number | undefined
  /** Safe to repeat. */
  close(): void
}

export interface SessionEvents {
  /** Called at most once, and not after `close`. */
  onLost(error: unknown): void
  onNotification?(channel: string, payload: string): void
}

export interface SessionSource {
  connect(events: SessionEvents): Promise<Session>
  /** `false`: the client cannot be copied, so its sessions are the user's connections. */
  isDedicated(): Promise<boolean>
}

const connectWithinMs = 5_000

export const createSessionSource = (client: PostgresClient): SessionSource =>
  'unsafe' in client ? postgresJsSessions(client) : pgSessions(client)

interface PgClientDetails {
  readonly processID?: number
  readonly connectionParameters?: { readonly query_timeout?: unknown }
}

/** pg's `query_timeout` would abandon a statement without cancelling it, and 0 does not turn it off. */
const noQueryTimeout = { query_timeout: 2 ** 31 - 1 }

/** A transaction of several round trips holds its locks while it waits for this process, which may be paused. */
const withIdleLimit = (settings: readonly LocalSetting[]): string =>
  `${settings.map(({ text }) => text).join('; ')}; set local idle_in_transaction_session_timeout = '5s'`

/** A pipeline is one transaction, on one session of a pooler, and takes one round trip. pg-native has none. */
async function queryAfter(
  client: PgPoolClient,
  settings: readonly LocalSetting[],
  statement: Statement,
): ReturnType<PgPoolClient['query']> {
  if (canPipeline(client)) {
    const preludes = settings.map(({ pipelined }) => ({ text: pipelined }))
    const result = await sendPipelined(client, preludes, { ...statement }, (error) =>
      Promise.reject(error),
    )
    return result as { rows: unknown[] }
  }
  await client.query({ text: `begin; ${withIdleLimit(settings)}` })
  // After an error, COMMIT rolls back.
  return client.query(statement).finally(() => client.query({ text: 'commit' }))
}

export function pgSession(pool: PgPool, client: PgPoolClient): Omit<Session, 'close'> {
  const { processID, connectionParameters } = client as PgClientDetails
  return {
    async send(given) {
      const statement = connectionParameters?.query_timeout
        ? { ...given, ...noQueryTimeout }
        : given
      const result = await (given.settings
        ? queryAfter(client, given.settings, statement)
        : client.query(statement))
      // pg returns a list of results for a text with several statements.
      return (Array.isArray(result) ? result.at(-1) : result).rows
    },
    cancel: (timers) => sendCancelRequest(client, timers, (pool as CopyablePool).options?.stream),
    announcedPid: processID,
  }
}

type Listener = (...values: unknown[]) => void
interface CopyablePool extends PgPool {
  readonly options: {
    readonly password?: unknown
    readonly stream?: unknown
    readonly connectionTimeoutMillis?: number
  }
  on(event: string, listener: Listener): unknown
  listeners(event: string): readonly Listener[]
}

/** Tells a real pg pool from a wrapper that only has its methods. */
export const isCopyable = (pool: PgPool): pool is CopyablePool =>
  typeof (pool as CopyablePool).options === 'object' && 'listeners' in pool

export function clonePool(pool: CopyablePool, max = 100): PgPool {
  const { options } = pool
  const Pool = pool.constructor as new (options: object) => CopyablePool
  const copy = new Pool({
    ...options,
    password: options.password, // not enumerable
    max, // This pool is only a factory. Its callers have their own limits, and no connection returns to it.
    min: 0,
    maxLifetimeSeconds: 0,
    connectionTimeoutMillis: options.connectionTimeoutMillis || connectWithinMs,
  })
  guardClient(copy, 'acquire') // the session reports its errors
  // Users often set a `search_path` or a role in this event.
  copy.on('connect', (client) => {
    for (const prepare of pool.listeners('connect')) prepare.call(pool, client)
  })
  return copy
}

function pgSessions(pool: PgPool): SessionSource {
  let factory: PgPool | undefined
  return {
    isDedicated: async () => isCopyable(pool),
    async connect(events) {
      factory ??= isCopyable(pool) ? clonePool(pool) : pool
      const client = await factory.connect()
      const { close, lose } = createCloser(events, () => client.release(true))
      client.on('error', lose)
      client.on('end', lose)
      client.on('notification', (event) => {
        const { channel, payload = '' } = event as { channel: string; payload?: string }
        events.onNotification?.(channel, payload)
      })
      unref(client)
      return { ...pgSession(pool, client), close }
    },
  }
}

function createCloser(events: SessionEvents, end: () => void) {
  let isClosed = false
  const close = (): void => {
    if (isClosed) return
    isClosed = true
    end()
  }
  const lose = (error?: unknown): void => {
    if (isClosed) return
    close()
    events.onLost(error ?? new Error('the server closed the connection'))
  }
  return { close, lose }
}

interface PostgresJsInstance extends PostgresJs {
  readonly options?: Readonly<Record<string, unknown>> & {
    readonly transform?: Readonly<Record<string, { readonly from?: unknown } | undefined>>
  }
  begin<Result>(work: (tx: PostgresJs) => Promise<Result>): Promise<Result>
  end(options: { readonly timeout: number }): Promise<void>
}
type PostgresJsFactory = (options: object) => PostgresJsInstance

/** How to reach the server. Not `transform` or `types`, which would change the rows that the driver reads. */
const copiedOptions = [
  'host',
  'port',
  'path',
  'socket',
  'database',
  'user',
  'pass',
  'connection',
  'ssl',
  'sslnegotiation',
  'channel_binding',
  'require_auth',
  'target_session_attrs',
  'keep_alive',
  'prepare',
  'fetch_types',
  'open',
]

function postgresJsStatements(sql: PostgresJs): Pick<Session, 'send' | 'cancel'> {
  const inFlight = new Set<PromiseLike<readonly unknown[]> & { cancel?(): unknown }>()
  async function sendOn(
    to: PostgresJs,
    { text, values, name }: Statement,
  ): Promise<readonly unknown[]> {
    const query = values
      ? to.unsafe(text, values as never[], { prepare: name !== undefined })
      : to.unsafe(text)
    inFlight.add(query)
    try {
      const result = await query
      return Array.isArray(result[0]) ? (result.at(-1) as unknown[]) : result
    } finally {
      inFlight.delete(query)
    }
  }
  return {
    send(statement) {
      const { settings } = statement
      if (settings === undefined) return sendOn(sql, statement)
      return (sql as PostgresJsInstance).begin(async (tx) => {
        await tx.unsafe(withIdleLimit(settings))
        return sendOn(tx, statement)
      })
    },
    async cancel() {
      await Promise.all([...inFlight].map((query) => query.cancel?.()))
    },
  }
}

/** postgres.js cannot close one connection of a client, so each session is a client with one connection. */
function postgresJsSessions(client: PostgresJs): SessionSource {
  const { options } = client as PostgresJsInstance
  const load = openOnce(async () => {
    try {
      return options && ((await import('postgres' as string)).default as PostgresJsFactory)
    } catch {
      return undefined // The package is installed under another name, which `isDedicated` reports.
    }
  })
  return {
    isDedicated: async () => (await load()) !== undefined,
    async connect(events) {
      const create = await load()
      if (create === undefined) return sharedSession(client)
      let isOpen = false
      const { close, lose } = createCloser(
        events,
        () => void sql.end({ timeout: 0 }).catch(() => {}),
      )
      const setOptions = copiedOptions.filter((name) => options?.[name] !== undefined)
      const sql = create({
        ...Object.fromEntries(setOptions.map((name) => [name, options?.[name]])),
        max: 1,
        idle_timeout: null,
        max_lifetime: null,
        unref_sockets: true,
        connect_timeout: connectWithinMs / 1_000,
        cancel_timeout: 0, // it would close a connection whose server process is still working
        onnotice() {},
        onnotify: (channel: string, payload: string) => events.onNotification?.(channel, payload),
        onclose: (_: unknown, error: unknown) => isOpen && lose(error),
      })
      try {
        const rows = await sql.unsafe('select pg_backend_pid() as pid')
        const { state } = rows as { readonly state?: BackendKey }
        isOpen = true
        const session = { ...postgresJsStatements(sql), announcedPid: state?.pid, close }
        if (state === undefined || state.pid === (rows[0] as BackendKey).pid) return session
        const address = sql.options as unknown as PostgresJsAddress
        return { ...session, cancel: (timers) => sendPlainCancelRequest(address, state, timers) }
      } catch (error) {
        close()
        throw error
      }
    },
  }
}

function sharedSession(client: PostgresJs): Session {
  const { transform = {} } = (client as PostgresJsInstance).options ?? {}
  if (Object.values(transform).some((rule) => rule?.from)) {
    throw new ConfigurationError(
      'this postgres.js client has a `transform`, and the package "postgres" cannot be imported to open connections ' +
        'without it; install the package under that name, or give postgres() a client without `transform`',
    )
  }
  return {
    ...postgresJsStatements(client),
    announcedPid: undefined,
    close() {},
  }
}
