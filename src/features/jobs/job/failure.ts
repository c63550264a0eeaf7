/**
 * Stores a failed attempt: the job is retried after its backoff, or it fails.
 */

import { isCausedByClosed } from '../../../core/errors/causes.ts'
import { errorFields } from '../../../core/errors/describe-error.ts'
import { isRefusal, LeaseLostError } from '../../../core/errors/errors.ts'
import { retryAfterMsOf } from '../../../core/errors/retry-after.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { Backoff } from '../../../core/resilience/backoff.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import type { Claim, Failure, JobClient } from '../core/internal-types.ts'
import { durationMaxMs } from '../core/options.ts'
import { toJobError, withUnknownOutcome } from '../core/values.ts'
import { mayHaveStarted, shortProcessName } from '../core/worker/lease-format.ts'
import type { ConsumerConfig } from './consumer-config.ts'
import { readInput } from './context.ts'
import { asError, toAttemptEvent } from './events.ts'
import { crashError, entriesMax, type JobEntry } from './journal.ts'
import type { FailedAttemptEvent } from './types.ts'

export const defaultBackoff: Backoff = { baseMs: 200, capMs: 60_000 }

/** Unlike a write under a lost lease, the attempt may have taken effect. */
export const lostAttemptError = (): Error =>
  Object.assign(new LeaseLostError(crashError.message), { outcome: crashError.outcome })

export async function storeFailure(
  config: ConsumerConfig,
  claim: Claim,
  { error: thrown, finalOutcome }: Failure,
  startedAtMs: number,
): Promise<void> {
  const { client, events } = config
  const { node, name } = client.options
  const { attemptsMax = config.attemptsMax } = claim
  const { id, attempt } = claim.job
  if (claim.isDraining && finalOutcome === undefined && isCausedByClosed(thrown)) {
    // The shutdown has refused one of the handler's calls, so the attempt is refunded.
    node.observer.event('jobInterrupted', { kind: 'job', name, id, ...errorFields(thrown) })
    await claim.release(0, { attempt: attempt - 1 })
    return
  }
  const error = toJobError(thrown, finalOutcome)
  const failed: JobEntry = {
    type: 'failed',
    attempt,
    process: shortProcessName(node.runtime),
    startedAtMs,
    endedAtMs: Math.round(node.runtime.clock.wallMs()),
    error,
  }
  const entries =
    claim.journalLength < entriesMax ? [client.values.encodeEntry(id, 'an error', failed)] : []
  const fields = { name, id, attempt, attemptsMax, ...errorFields(thrown) }
  const event = (): FailedAttemptEvent<unknown> => ({
    ...toAttemptEvent(config, claim, readInput(config, claim)),
    error: asError(thrown),
  })
  if (finalOutcome !== undefined || attempt >= attemptsMax) {
    const finalError = mayHaveStarted(claim.job) ? withUnknownOutcome(error) : error
    await claim.end(client.values.encodeEnd(id, { status: 'failed', error: finalError }), {
      entries,
    })
    client.internals.recorder.count(name, 'failedAttempts')
    const ending = isRefusal(thrown) ? 'refused' : 'failed'
    node.observer.event('jobGivenUp', { ...fields, ending })
    events.emit('attemptFailed', event)
    events.emit('failed', () => ({ ...event(), outcome: finalError.outcome }))
    return node.emit('jobFailed', { name, id, reason: error.message })
  }
  const retryMs = Math.round(
    Math.max(computeBackoffMs(config, claim, event), retryAfterMsOf(thrown)),
  )
  node.observer.event('jobAttemptFailed', { ...fields, retryMs })
  node.observer.count('jobsRetried', { name })
  await claim.release(retryMs, { entries })
  client.internals.recorder.count(name, 'failedAttempts')
  events.emit('attemptFailed', () => ({ ...event(), retryMs }))
}

function computeBackoffMs(
  config: ConsumerConfig,
  { meta, job }: Claim,
  event: () => FailedAttemptEvent<unknown>,
): number {
  const { node, name } = config.client.options
  let backoff = meta.backoff ?? config.backoff
  if (typeof backoff === 'function') {
    try {
      return validateDelay(backoff(event()))
    } catch (error) {
      node.observer.event('jobBackoffFailed', { name, id: job.id, ...errorFields(error) })
      backoff = defaultBackoff
    }
  }
  if (backoff.baseMs === 0) return 0
  return backoffMs(
    { ...backoff, jitter: backoff.jitter ?? 'equal' },
    node.runtime.random,
    'job-retry',
    job.attempt,
  )
}

function validateDelay(delayMs: unknown): number {
  if (typeof delayMs === 'number' && delayMs >= 0) return Math.min(delayMs, durationMaxMs)
  catchRejection(delayMs, () => {}) // a promise is reported below
  throw new TypeError(`it returned ${shownValue(delayMs)}; expected milliseconds, 0 or more`)
}

/** Fails a job that has no attempt left, because the last one crashed or `attemptsMax` was lowered after it failed. */
export async function failExhaustedJob(config: ConsumerConfig, claim: Claim): Promise<void> {
  const { client } = config
  const { node, name } = client.options
  const { id } = claim.job
  const attempt = claim.job.attempt - 1
  const stored = await readStoredError(client, id, attempt)
  const error = stored ?? crashError
  await claim.end(client.values.encodeEnd(id, { status: 'failed', error }), { attempt })
  node.observer.event('jobGivenUp', { name, id, attempt, error: error.message })
  config.events.emit('failed', () => ({
    ...toAttemptEvent(config, claim, readInput(config, claim)),
    attempt,
    outcome: error.outcome,
    error: stored ? Object.assign(new Error(stored.message), stored) : lostAttemptError(),
  }))
  node.emit('jobFailed', { name, id, reason: error.message })
}

async function readStoredError(client: JobClient, id: string, attempt: number) {
  const journal = await client.journal(id)
  try {
    const last = journal
      .map((entry) => client.values.decodeEntry(id, entry) as JobEntry)
      .findLast(({ type }) => type !== 'log' && type !== 'stop')
    if (last?.type !== 'failed' || last.attempt !== attempt) return undefined
    return last.error
  } catch {
    // The job must still end. `find` reports the entry that cannot be read.
    return undefined
  }
}
