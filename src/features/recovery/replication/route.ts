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
import { trackInFlight } from '../../../core/sql/sql-server/in-flight.ts'
import { createCommitConfirmer } from './confirmations.ts'
import type { ServerGroup } from './server.ts'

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
