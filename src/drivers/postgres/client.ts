/**
 * Postgres client port: statements and notifications over the user's own pool, which may be pg's or
 * postgres.js.
 *
 * Both clients must give the same values. So arguments are text, numbers, booleans, bytes or flat arrays
 * of text and numbers; JSON travels as text (`$1::text::jsonb`), and statements select 64-bit values as
 * `::text` and times as numbers.
 */

import { ClosedError } from '../../errors.ts'
import type { Timer, Timers } from '../../runtime/clock.ts'
import { postgresMigrationLock } from '../../runtime/migrations/sql-statements.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'
import type { PostgresClient, PostgresListener } from './server/client-types.ts'
import { postgresError } from './server/errors.ts'
import { type PgNotifications, pgNotifications } from './server/notifications.ts'

export type {
  PgPool,
  PgPoolClient,
  PostgresClient,
  PostgresJs,
  PostgresListener,
} from './server/client-types.ts'

export type PostgresValue = string | number | bigint | boolean | null | Uint8Array
export type PostgresArgument = PostgresValue | readonly (string | number | bigint | null)[]

export interface PostgresConnectionOptions {
  readonly timers: Timers
  /** A statement without an answer for so long has an unknown outcome. Default: 5_000. */
  readonly answerWithinMs?: number
  /** `false` behind a pooler that gives each transaction another session. Default: `true`. */
  readonly isPrepared?: boolean
  /** Default: background failures are not reported. */
  readonly outages?: Outages
}

export interface PostgresConnection {
  /**
   * One statement, prepared once for each connection, in a transaction of its own.
   * @throws {UnavailableError} it did not happen. @throws {OutcomeUnknownError} no answer came.
   */
  query<Row>(text: string, values?: readonly PostgresArgument[]): Promise<readonly Row[]>
  /** One statement without arguments, as it is: also behind any pooler. */
  plain<Row>(text: string): Promise<readonly Row[]>
  /** Statements without arguments, in one transaction: tables and functions. One process at a time. */
  migrate(script: string): Promise<void>
  /** Holds one connection of the pool for all channels, and reports its outages. @returns ends it. */
  listen(channel: string, listener: PostgresListener): Promise<() => void>
  /** For the background work of the stores. */
  readonly outages: Outages
  close(): void
}

export function postgresConnection(
  client: PostgresClient,
  options: PostgresConnectionOptions,
): PostgresConnection {
  const { timers, answerWithinMs = 5_000, isPrepared = true, outages = unreported } = options
  const listening = outages('the LISTEN connection to Postgres')
  const names = new Map<string, string>()
  const ends = new Set<() => void>()
  let closed = false
  let notifications: PgNotifications | undefined

  function send(text: string, values: unknown[] | undefined): PromiseLike<readonly unknown[]> {
    if ('unsafe' in client) {
      if (!values) return client.unsafe(text)
      return client.unsafe(text, values as never[], { prepare: isPrepared })
    }
    const query_timeout = answerWithinMs
    if (!values) return client.query({ text, query_timeout }).then(({ rows }) => rows)
    if (!isPrepared) return client.query({ text, values, query_timeout }).then(({ rows }) => rows)
    let name = names.get(text)
    if (name === undefined) {
      name = `holdfast_${digest(text)}`
      names.set(text, name)
    }
    return client.query({ text, name, values, query_timeout }).then(({ rows }) => rows)
  }

  async function run(text: string, values?: unknown[]): Promise<readonly unknown[]> {
    if (closed) throw new ClosedError('the connection to Postgres was closed')
    let timer: Timer | undefined
    const silence = new Promise<never>((_, reject) => {
      const give = () => reject(new Error(`no answer within ${answerWithinMs} ms`))
      timer = timers.schedule(answerWithinMs, give, { background: true })
    })
    try {
      return await Promise.race([send(text, values), silence])
    } catch (error) {
      throw postgresError(error)
    } finally {
      timer?.cancel()
    }
  }

  return {
    outages,
    async query<Row>(text: string, values: readonly PostgresArgument[] = []) {
      return (await run(text, values.map(argument))) as readonly Row[]
    },
    async plain<Row>(text: string) {
      return (await run(text)) as readonly Row[]
    },
    async migrate(script) {
      // One message is one transaction, so a failure leaves none open on a connection of the pool.
      await run(`select pg_advisory_xact_lock(${postgresMigrationLock}); ${script}`)
    },
    async listen(channel, listener) {
      if (closed) throw new ClosedError('the connection to Postgres was closed')
      let end: () => void
      if ('unsafe' in client) {
        let times = 0
        const back = () => {
          times += 1
          if (times > 1) listener.missed?.()
        }
        const hear = (text: string) => listener.message(text)
        const { unlisten } = await listening.track(
          Promise.resolve(client.listen(channel, hear, back)),
        )
        end = () => void unlisten().catch(() => {}) // the connection is gone, and the channel with it
      } else {
        notifications ??= pgNotifications(client, timers, listening)
        end = await notifications.listen(channel, listener)
      }
      ends.add(end)
      return () => {
        if (ends.delete(end)) end()
      }
    },
    /** The pool stays open: it is the user's. */
    close() {
      closed = true
      for (const end of ends) end()
      ends.clear()
      notifications?.end()
    },
  }
}

/** An array in Postgres's own text form, which both clients pass on as it is. */
function argument(value: PostgresArgument): unknown {
  if (typeof value === 'bigint') return String(value)
  if (!Array.isArray(value)) return value
  const items = value.map((item) =>
    item === null ? 'NULL' : `"${String(item).replaceAll(/["\\]/g, '\\$&')}"`,
  )
  return `{${items.join()}}`
}

/** FNV-1a, 64 bits: the same text has the same name, also through a pooler that all processes share. */
export function digest(text: string): string {
  let hash = 0xcbf29ce484222325n
  for (const byte of new TextEncoder().encode(text)) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n)
  }
  return hash.toString(16)
}
