/**
 * The route to the primary of one term. It runs transactions there, and returns no result before the standbys have confirmed
 * it.
 */
import {
  isHoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { DatabaseTransactionOptions } from '../../../core/ports/transaction.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { trackInFlight } from '../../../core/sql/sql-server/in-flight.ts'
import type { ReplicationProgress, ServerGroup } from './server.ts'

export interface Route<Tx> {
  readonly primary: string
  readonly term: number
  /** Resolves with `undefined` if the work has not started and can be retried on the next primary. */
  transaction<Result>(
    work: (tx: Tx) => Result | Promise<Result>,
    options: DatabaseTransactionOptions,
  ): Promise<{ readonly result: Result } | undefined>
  /** Ends the transactions in flight. */
  abort(): void
}

export function createRoute<Tx>(
  runtime: Runtime,
  group: ServerGroup<Tx>,
  primary: string,
  term: number,
): Route<Tx> {
  const server = group.server(primary)
  const subject = `the primary "${primary}" of "${group.name}"`
  const calls = trackInFlight(subject)
  const isConfirmed = createCommitConfirmer(runtime, group, () => server.progress(term))
  return {
    primary,
    term,
    abort: calls.abort,
    transaction: (work, options) =>
      calls.run(options.signal, async (signal) => {
        let hasBegun = false
        async function runIfAdmitted(tx: Tx) {
          const isAdmitted = await server.acceptsWrites(tx, term)
          if (!isAdmitted || signal.aborted) throw new UnavailableError(`${subject} was deposed`)
          hasBegun = true
          return work(tx)
        }
        async function handleFailure(cause: unknown): Promise<undefined> {
          const outcome = isHoldfastError(cause) ? cause.outcome : undefined
          if (options.signal?.aborted) throw cause
          if (!hasBegun && outcome !== 'invalid') return undefined
          if (!hasBegun || outcome === 'unknown') throw cause
          // An error must be confirmed too, because "duplicate key" tells a retrying caller that its row is stored.
          if (await isConfirmed(signal)) throw cause
          throw new UnavailableError(
            `nothing was committed: ${subject} is unavailable or has too few standbys`,
            {
              cause,
            },
          )
        }
        const done = await server.database
          .transaction(runIfAdmitted, { ...options, signal })
          .then((result) => ({ result }), handleFailure)
        if (done === undefined || (await isConfirmed(signal))) return done
        throw new OutcomeUnknownError(
          `the commit on ${subject} was not confirmed by enough standbys; a failover may lose it`,
        )
      }),
  }
}

interface Waiter {
  /** The primary's position at the first poll that started after this waiter arrived. */
  position?: bigint
  readonly endMs: number
  end(isConfirmed: boolean): void
}

/**
 * Waits until enough standbys have everything that is visible on the primary. Concurrent callers share their polls.
 *
 * A successful COMMIT does not prove this. Postgres reports success when its wait for a standby is cancelled, shows
 * unconfirmed commits after a restart, and never waits for a transaction that has only read them.
 * The function gives `false` after `ttlMs`, on abort, or if the primary is gone.
 */
function createCommitConfirmer(
  { clock, timers, tasks }: Runtime,
  { confirmedBy, ttlMs }: ServerGroup,
  progress: () => Promise<ReplicationProgress>,
): (signal: AbortSignal) => Promise<boolean> {
  const waiters = new Set<Waiter>()
  let isPolling = false

  function settle(waiter: Waiter, { position, standbys }: ReplicationProgress): void {
    waiter.position ??= position
    const needed = waiter.position
    if (standbys.filter((has) => has >= needed).length >= confirmedBy) waiter.end(true)
    else if (clock.monotonicMs() >= waiter.endMs) waiter.end(false)
  }

  async function poll(): Promise<void> {
    for (let misses = 0; waiters.size > 0;) {
      // Standbys usually confirm within a poll or two, so only later polls pause.
      if (misses > 2) await sleep(timers, Math.min(misses - 2, 50))
      const batch = [...waiters]
      const current = await progress().catch(() => undefined)
      for (const waiter of batch) {
        if (current === undefined) waiter.end(false)
        else settle(waiter, current)
      }
      misses = batch.every((waiter) => waiters.has(waiter)) ? misses + 1 : 0
    }
    isPolling = false
  }

  return (signal) =>
    new Promise((resolve) => {
      if (signal.aborted) return resolve(false)
      const waiter: Waiter = {
        endMs: clock.monotonicMs() + ttlMs,
        end(isConfirmed) {
          waiters.delete(waiter)
          resolve(isConfirmed)
        },
      }
      // The signal belongs to this call alone, so the listener needs no removal.
      signal.addEventListener('abort', () => waiter.end(false))
      waiters.add(waiter)
      if (isPolling) return
      isPolling = true
      tasks.spawn('commit-confirmation', poll)
    })
}
