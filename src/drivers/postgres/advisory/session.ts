/**
 * The session that holds advisory locks: a dedicated connection that stays open. Every result includes the backend's process
 * id, so that the driver notices if the connection was replaced by another session.
 */

import { ConfigurationError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { processHold } from '../../../core/runtime/lifecycle/process-hold.ts'
import { inSchema } from '../../../core/runtime/text/sql-schema-names.ts'
import { cancelUntilEnded } from '../../shared/connection/cancellation.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import type { Session, SessionSource } from '../connection/sessions.ts'
import { digest } from '../connection/statements.ts'
import { toConnectError, toPostgresError } from '../server/errors.ts'
import { pingStatement } from './statements.ts'

export interface AdvisorySession {
  readonly isLost: boolean
  /**
   * @param text must also select `pg_backend_pid() as pid`.
   * @throws {UnavailableError | OutcomeUnknownError} if the session is lost, and its locks with it.
   */
  query<Row>(text: string, values?: readonly string[]): Promise<Row>
  /** Frees all its locks and closes the connection. */
  end(): Promise<void>
}

export interface AdvisorySessionOptions {
  readonly timers: Timers
  readonly schema?: string | undefined
  /** A random hexadecimal lock name, used to detect a pooler. */
  readonly probe: string
}

const responseTimeoutMs = 5_000

/** The session is the driver's alone, so its defaults can be changed. */
const settingsStatement = `select pg_backend_pid() as pid,
  set_config('default_transaction_isolation', 'read committed', false),
  case when current_setting('synchronous_commit') = 'off' then set_config('synchronous_commit', 'on', false) end`

/** @throws {ConfigurationError} behind a pooler in transaction mode, where clients share sessions. */
export async function openAdvisorySession(
  sessions: SessionSource,
  { timers, schema, probe }: AdvisorySessionOptions,
): Promise<AdvisorySession> {
  // The session keeps the process alive only during a statement.
  const hold = processHold(timers)
  let isLost = false
  let pid = 0
  const markLost = (): void => {
    isLost = true
  }
  const connect = (onLoss: () => void): Promise<Session> => {
    const opening = sessions.connect({ onLost: onLoss })
    const closeLate = (): void => void opening.then((opened) => opened.close()).catch(() => {})
    return hold
      .during(awaitResponse(timers, responseTimeoutMs, opening, closeLate))
      .catch((cause: unknown) => Promise.reject(toConnectError(cause)))
  }
  const session = await connect(markLost)
  const abandon = (): void => {
    markLost()
    session.close()
  }
  async function send<Row>(target: Session, text: string, values: readonly string[] = []) {
    const qualified = inSchema(text, schema)
    // Unprepared, postgres.js needs two round trips for a statement with arguments.
    const prepared = values.length > 0 && { name: `holdfast_${digest(qualified)}` }
    const sent = target.send({ text: qualified, values: [...values], ...prepared })
    const onTimeout = (): void => {
      markLost()
      void cancelUntilEnded(
        timers,
        sent,
        async (attempt) => attempt === 0 && target.cancel(timers).then(() => true),
      ).then(abandon)
    }
    const [row] = await hold.during(awaitResponse(timers, responseTimeoutMs, sent, onTimeout))
    return row as Row & { readonly pid: number }
  }

  async function query<Row>(text: string, values?: readonly string[]): Promise<Row> {
    if (isLost) throw new UnavailableError('the session of the advisory locks is lost')
    const row = await send<Row>(session, text, values).catch((cause: unknown) => {
      const error = toPostgresError(cause)
      if (error.outcome !== 'invalid' && !isLost) abandon()
      throw error
    })
    if (row.pid === pid) return row
    abandon()
    throw new UnavailableError('the connection of the advisory locks came back as another session')
  }

  /** Detects a pooler in transaction mode: either another client gets our session, or our next statement gets another one. */
  async function isShared(): Promise<boolean> {
    pid = (await send(session, pingStatement)).pid
    if (pid === session.announcedPid) return false
    if (session.announcedPid === undefined && !(await sessions.isDedicated())) return true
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
    await query(settingsStatement)
  } catch (error) {
    abandon()
    throw toPostgresError(error)
  }

  return {
    get isLost() {
      return isLost
    },
    query,
    async end() {
      // Closing would also release the locks, but only some time after this call returns.
      if (!isLost) await query(`${pingStatement}, pg_advisory_unlock_all()`).catch(() => {})
      abandon()
    },
  }
}
