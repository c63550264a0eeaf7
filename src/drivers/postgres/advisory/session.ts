/**
 * The session that holds advisory locks: one connection of the driver's own, kept for as long as it lives. Every answer
 * says which backend gave it, so that a connection that came back as another session is noticed.
 */

import { ConfigurationError, UnavailableError } from '../../../errors.ts'
import type { Timers } from '../../../runtime/clock.ts'
import { inSchema } from '../../../runtime/text/sql-schema-names.ts'
import { cancelUntilEnded } from '../../shared/connection/cancellation.ts'
import { processHold } from '../../shared/connection/process-hold.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import type { Session, SessionSource } from '../connection/sessions.ts'
import { digest } from '../connection/statements.ts'
import { connectError, postgresError } from '../server/errors.ts'
import { pingStatement } from './tables.ts'

export interface AdvisorySession {
  readonly isLost: boolean
  /**
   * @param text selects `pg_backend_pid() as pid`, too.
   * @throws {UnavailableError | OutcomeUnknownError} the session is lost, and its locks with it.
   */
  ask<Row>(text: string, values?: readonly string[]): Promise<Row>
  /** Frees all its locks and closes the connection. */
  end(): Promise<void>
}

export interface AdvisorySessionOptions {
  readonly timers: Timers
  readonly schema?: string | undefined
  /** Random and hexadecimal. */
  readonly probe: string
}

const answerWithinMs = 5_000

/** The session is the driver's alone, so its defaults can be changed. */
const settingsStatement = `select pg_backend_pid() as pid,
  set_config('default_transaction_isolation', 'read committed', false),
  case when current_setting('synchronous_commit') = 'off' then set_config('synchronous_commit', 'on', false) end`

/** @throws {ConfigurationError} behind a pooler in transaction mode, where a session is anybody's. */
export async function advisorySession(
  sessions: SessionSource,
  { timers, schema, probe }: AdvisorySessionOptions,
): Promise<AdvisorySession> {
  // It keeps the process alive only during a statement.
  const hold = processHold(timers)
  let isLost = false
  let pid = 0
  const lost = (): void => {
    isLost = true
  }
  const connect = (onLoss: () => void): Promise<Session> => {
    const opening = sessions.connect({ lost: onLoss })
    const late = (): void => void opening.then((one) => one.close()).catch(() => {})
    return hold
      .during(awaitResponse(timers, answerWithinMs, opening, late))
      .catch((cause: unknown) => Promise.reject(connectError(cause)))
  }
  const session = await connect(lost)
  const lose = (): void => {
    lost()
    session.close()
  }
  async function send<Row>(on: Session, text: string, values: readonly string[] = []) {
    const qualified = inSchema(text, schema)
    // Unprepared, postgres.js needs two round trips for a statement with arguments.
    const prepared = values.length > 0 && { name: `holdfast_${digest(qualified)}` }
    const sent = on.send({ text: qualified, values: [...values], ...prepared })
    const giveUp = (): void => {
      lost()
      void cancelUntilEnded(
        timers,
        sent,
        async (attempt) => attempt === 0 && on.cancel(timers).then(() => true),
      ).then(lose)
    }
    const [row] = await hold.during(awaitResponse(timers, answerWithinMs, sent, giveUp))
    return row as Row & { readonly pid: number }
  }

  async function ask<Row>(text: string, values?: readonly string[]): Promise<Row> {
    if (isLost) throw new UnavailableError('the session of the advisory locks is lost')
    const row = await send<Row>(session, text, values).catch((cause: unknown) => {
      const error = postgresError(cause)
      if (error.outcome !== 'invalid' && !isLost) lose()
      throw error
    })
    if (row.pid === pid) return row
    lose()
    throw new UnavailableError('the connection of the advisory locks came back as another session')
  }

  /** In transaction mode either another client meets our session, or our next statement meets another. */
  async function isShared(): Promise<boolean> {
    pid = (await send(session, pingStatement)).pid
    if (pid === session.announcedPid) return false
    if (session.announcedPid === undefined && !(await sessions.isOwn())) return true
    const text = `select pg_backend_pid() as pid, pg_try_advisory_lock(hashtextextended('${probe}', 0)) as got`
    const first = await send(session, text)
    const other = await connect(() => {})
    const { got } = await send<{ readonly got: boolean }>(other, text).finally(other.close)
    return got || first.pid !== pid || (await send(session, pingStatement)).pid !== pid
  }
  try {
    if (await isShared()) {
      throw new ConfigurationError(
        "`locks: 'advisory'` needs a session of its own, and a pooler in transaction mode is in front of this Postgres; " +
          'give postgres() the option `direct`, use session mode, or leave `locks` out',
      )
    }
    await ask(settingsStatement)
  } catch (error) {
    lose()
    throw postgresError(error)
  }

  return {
    get isLost() {
      return isLost
    },
    ask,
    async end() {
      // Closing would free them, too, but only some time after this returns.
      if (!isLost) await ask(`${pingStatement}, pg_advisory_unlock_all()`).catch(() => {})
      lose()
    },
  }
}
