/**
 * The session that holds advisory locks: one connection of the user's pool, kept for as long as it lives. Every answer
 * says which backend gave it, so that a connection that came back as another session is noticed.
 */

import { ConfigurationError, UnavailableError } from '../../../errors.ts'
import type { Timers } from '../../../runtime/clock.ts'
import { answerWithin } from '../../shared/answer-within.ts'
import { processHold, unref } from '../../shared/connection/process-hold.ts'
import type { PgPoolClient, PostgresClient } from '../client.ts'
import { postgresError } from '../server/errors.ts'

/** The part of postgres.js used here, beyond that of the other ports. */
interface ReservingPostgresJs {
  unsafe(text: string, values?: never[]): PromiseLike<readonly unknown[]>
  reserve?(): Promise<ReservedPostgresJs>
}
interface ReservedPostgresJs {
  unsafe(
    text: string,
    values: never[],
    options: { readonly prepare: boolean },
  ): PromiseLike<readonly unknown[]>
  release(): void
}

export interface AdvisorySession {
  readonly isLost: boolean
  /**
   * @param text selects `pg_backend_pid() as pid`, too.
   * @throws {UnavailableError | OutcomeUnknownError} the session is lost, and its locks with it.
   */
  ask<Row>(text: string, values?: readonly string[]): Promise<Row>
  /** Frees all its locks and gives the connection back. */
  end(): Promise<void>
}

interface Connection {
  query(text: string, values: readonly string[]): PromiseLike<readonly unknown[]>
  release(): void
  /** Ends the connection, so that the server frees its locks. */
  destroy(): void
}

const answerWithinMs = 5_000

/** @throws {ConfigurationError} behind a pooler in transaction mode, where a session is anybody's. */
export async function advisorySession(
  client: PostgresClient,
  { timers, probe }: { readonly timers: Timers; readonly probe: string },
): Promise<AdvisorySession> {
  let isLost = false
  let pid = 0
  const lose = (): void => {
    if (isLost) return
    isLost = true
    connection.destroy()
  }
  const opening = reserve(client, timers, probe, lose)
  const late = (): void => void opening.then((one) => one.release()).catch(() => {})
  const connection = await answerWithin(timers, answerWithinMs, opening, late).catch((cause) => {
    throw new UnavailableError('the pool has no connection for advisory locks', { cause })
  })

  async function ask<Row>(text: string, values: readonly string[] = []): Promise<Row> {
    if (isLost) throw new UnavailableError('the session of the advisory locks is lost')
    let rows: readonly unknown[]
    try {
      rows = await answerWithin(timers, answerWithinMs, connection.query(text, values), lose)
    } catch (cause) {
      const error = postgresError(cause)
      // Even a refusal can mean that the connection was closed: postgres.js says so only here.
      if (error.outcome !== 'invalid') lose()
      throw error
    }
    const row = rows[0] as { readonly pid: number }
    if (pid !== 0 && row.pid !== pid) {
      lose()
      throw new UnavailableError(
        'the connection of the advisory locks came back as another session',
      )
    }
    pid = row.pid
    return row as Row
  }

  /**
   * In transaction mode either the next question meets another session, or another client meets ours. The probe stays
   * locked: it marks this session.
   */
  async function isShared(): Promise<boolean> {
    const text = `select pg_backend_pid() as pid, pg_try_advisory_lock(${keyOf(probe)}) as got`
    await ask(text)
    const elsewhere: PromiseLike<readonly unknown[]> =
      'unsafe' in client ? client.unsafe(text) : client.query({ text }).then(({ rows }) => rows)
    const [found] = await answerWithin(timers, answerWithinMs, elsewhere, () => {}).catch(
      (cause) => {
        const message = 'the pool has no second connection beside that of the locks'
        throw new UnavailableError(message, { cause })
      },
    )
    const [again] = await connection.query('select pg_backend_pid() as pid', [])
    return (
      (found as { readonly got: boolean }).got || (again as { readonly pid: number }).pid !== pid
    )
  }
  try {
    if (await isShared()) {
      throw new ConfigurationError(
        "`locks: 'advisory'` needs sessions of its own, and a pooler in transaction mode is in front of this Postgres; " +
          'connect to Postgres itself, use session mode, or leave `locks` out',
      )
    }
  } catch (error) {
    lose()
    throw error
  }

  return {
    get isLost() {
      return isLost
    },
    ask,
    async end() {
      if (isLost) return
      await ask('select pg_backend_pid() as pid, pg_advisory_unlock_all()').then(
        () => connection.release(),
        lose,
      )
      isLost = true
    },
  }
}

/** A probe is hexadecimal. */
const keyOf = (probe: string): string => `hashtextextended('${probe}', 0)`

const endStatement = (probe: string): string => `select pg_terminate_backend(pid) from pg_locks
  where locktype = 'advisory' and granted and objsubid = 1
    and classid::bigint = (${keyOf(probe)} >> 32) & 4294967295 and objid::bigint = ${keyOf(probe)} & 4294967295`

async function reserve(
  client: PostgresClient,
  timers: Timers,
  probe: string,
  lost: () => void,
): Promise<Connection> {
  if ('unsafe' in client) {
    const { reserve: reserved } = client as ReservingPostgresJs
    if (!reserved) throw new ConfigurationError('this version of postgres.js has no reserve()')
    const connection = await reserved()
    return {
      query: (text, values) => connection.unsafe(text, values as never[], { prepare: true }),
      release: () => connection.release(),
      destroy() {
        // It has no way to end one connection, so the server does.
        const done = (): void => connection.release()
        client.unsafe(endStatement(probe)).then(done, done)
      },
    }
  }
  const connection: PgPoolClient = await client.connect()
  connection.on('error', lost)
  connection.on('end', lost)
  // It keeps the process alive only during a statement.
  const hold = processHold(timers)
  unref(connection)
  return {
    query: (text, values) =>
      hold.during(connection.query({ text, values: [...values] })).then(({ rows }) => rows),
    release() {
      ;(connection as { ref?(): void }).ref?.()
      connection.release()
    },
    destroy: () => connection.release(true),
  }
}
