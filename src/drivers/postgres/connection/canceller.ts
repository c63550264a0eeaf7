/**
 * Cancels a statement that has timed out, and finds its outcome.
 *
 * A cancel request has no response, and can miss its statement. It is therefore repeated until the statement ends, and
 * `pg_stat_activity` shows whether the statement still runs. The caller does not wait for all that: `outcome` settles
 * after a short time, while `ended` tells the dispatcher when to close the connection.
 */
import { describeError } from '../../../core/errors/describe-error.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { postgresMigrationLock } from '../../../core/runtime/migrations/sql-statements.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { cancelUntilEnded, confirmTimeoutMs } from '../../shared/connection/cancellation.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import { toPostgresError } from '../server/errors.ts'
import type { Session, SessionSource } from './sessions.ts'
import type { SessionTraits } from './statements.ts'

export interface CancellerOptions {
  readonly sessions: SessionSource
  readonly directSessions: SessionSource | undefined
  readonly traits: SessionTraits
  readonly timers: Timers
  readonly responseTimeoutMs: number
}

export interface Cancellation<Result> {
  /** The result, if the statement finished first. Otherwise it rejects with a `HoldfastError`. */
  readonly outcome: Promise<Result>
  /** Resolves when the server has stopped working on the statement, or is unreachable. It never rejects. */
  readonly ended: Promise<void>
}

export interface StatementCanceller {
  cancel<Result>(
    session: Omit<Session, 'close'>,
    response: Promise<Result>,
    text: string,
  ): Cancellation<Result>
  /** Stops waiting for statements that are still running. */
  close(): void
}

interface Backend {
  readonly pid: number
  /** Its commit has waited for a synchronous standby for a second. */
  readonly stalled: boolean
}

/** A role sees these columns for its own sessions. */
const activeBackends = `select pid, coalesce(wait_event = 'SyncRep' and query_start < now() - interval '1 second', false) as stalled
  from pg_stat_activity where state = 'active' and pid <> pg_backend_pid()`
const inspectWithinMs = 1_000
const queryCanceled = '57014'

/** A migration may take long, and has lock timeouts of its own. The migrator waits for it. */
const migrationPattern = new RegExp(
  `^\\s*create (unique )?index concurrently|pg_advisory_xact_lock\\(${postgresMigrationLock}\\)`,
  'i',
)

export function createStatementCanceller(options: CancellerOptions): StatementCanceller {
  const { sessions, directSessions, traits, timers, responseTimeoutMs } = options
  let inspecting: Promise<readonly Backend[] | undefined> | undefined
  let isClosed = false

  /**
   * Uses one extra connection.
   * @returns `undefined` if the query fails or times out.
   */
  function listActiveBackends(): Promise<readonly Backend[] | undefined> {
    if (inspecting) return inspecting
    const opening = (directSessions ?? sessions).connect({ onLost() {} })
    const response = opening.then(({ send }) => send({ text: activeBackends }))
    inspecting = awaitResponse(timers, inspectWithinMs, response as Promise<Backend[]>, () => {})
      .catch(() => undefined)
      .finally(() => {
        inspecting = undefined
        opening.then(({ close }) => close()).catch(() => {})
      })
    return inspecting
  }

  function cancel<Result>(
    session: Omit<Session, 'close'>,
    response: Promise<Result>,
    text: string,
  ) {
    const isMigration = migrationPattern.test(text)
    let isRequested = false
    let misses = 0

    /** Sends one cancel request, unless that would do harm. @returns Whether to keep waiting for the statement. */
    async function attempt(number: number): Promise<boolean> {
      if (isClosed) return false
      const needsInspection = number > 0 || isMigration || traits.hasSynchronousStandby
      const backends = needsInspection ? await listActiveBackends() : undefined
      const backend = backends?.find(({ pid }) => pid === session.announcedPid)
      if (isMigration) return backend !== undefined
      // Cancelling this wait would publish a commit that the standby lacks. A pooler hides which backend is ours.
      const mayAwaitStandby = backend ? backend.stalled : backends?.some(({ stalled }) => stalled)
      if (mayAwaitStandby) return true
      isRequested = true
      await session.cancel(timers)
      // The server gets the requests but shows no such statement, so the connection is dead or the pooler has not sent it.
      misses = backend ? 0 : misses + 1
      return misses < (backends ? 2 : 4)
    }

    async function resolveOutcome(): Promise<Result> {
      const timeout = `no answer within ${responseTimeoutMs} ms`
      let hasResponded = false
      const tracked = response.finally(() => {
        hasResponded = true
      })
      await settledWithin(timers, confirmTimeoutMs, tracked)
      if (!hasResponded) throw toPostgresError(new Error(timeout))
      const result = await tracked.catch((cause: unknown) => {
        if (describeError(cause).code !== queryCanceled) throw toPostgresError(cause)
        const message = `Postgres gave ${timeout}, and the statement was cancelled; another transaction may hold a lock that it needs`
        throw new UnavailableError(message, { cause })
      })
      if (!isRequested || !traits.hasSynchronousStandby) return result
      throw new OutcomeUnknownError(
        `Postgres gave ${timeout}; the statement has committed, but its standby may lack it`,
      )
    }

    return { ended: cancelUntilEnded(timers, response, attempt), outcome: resolveOutcome() }
  }

  return {
    cancel,
    close() {
      isClosed = true
    },
  }
}
