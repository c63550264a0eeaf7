/**
 * Implements `wait`, `run` and `watch` as subscriptions to the status poller.
 */
import { withUnknownOutcome } from '../../../errors/inner-outcome.ts'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../errors.ts'
import { requireOptions } from '../../../ports/arguments.ts'
import type { JobStore, NewJob } from '../../../ports/jobs/job-store.ts'
import { hasEnded, type StoredStatus } from '../../../ports/jobs/stored-job.ts'
import type { Waiting } from '../../../ports/node.ts'
import type { Timers } from '../../../runtime/clock.ts'
import { cancelled } from '../../../runtime/lifecycle/until-aborted.ts'
import { notifier } from '../../../runtime/notifier.ts'
import type { JobEnd, JobUpdate } from '../contract.ts'
import type { JobCore } from '../core-contract.ts'
import { attemptOf } from '../worker/attempt-count.ts'
import type { Observation, Seen, Waiters } from './waiters.ts'

export interface WaitingPlan extends Pick<JobCore, 'subject' | 'values' | 'open' | 'add' | 'get'> {
  readonly waiters: Waiters
  readonly timers: Timers
  /** Aborts when the feature has stopped. */
  readonly closed: AbortSignal
  /** Whether this process has just begun the job in a transaction, so that the store may not show it yet. */
  isExpected(id: string): boolean
  keepExpired(store: JobStore): () => void
  getExpired: JobCore['get']
  /** With a retention of 0, a job can expire between `begin` and `wait`. This finds it then. */
  getIfInstant: JobCore['get']
  /** Finds the job behind an id that the store does not have. */
  resolveAlias(id: string): Promise<string | undefined>
}

interface Watched {
  readonly observation: Observation
  /** Resolves with the latest state once there is a new one. Intermediate states are skipped. */
  next(): Promise<Seen>
  wasSeen(): boolean
  stop(): void
}

function watched(plan: WaitingPlan, store: JobStore, id: string, signal?: AbortSignal): Watched {
  const { subject, closed } = plan
  const change = notifier(plan.timers)
  let latest: Seen | undefined
  let wasSeen = false
  let isMissing = false
  let isResolved = false
  const observation: Observation = {
    isStored: false,
    seen(job) {
      if (latest !== undefined && hasEnded(latest.status)) return
      if (job !== undefined) [latest, wasSeen] = [job, true]
      isMissing = job === undefined
      change.notify()
    },
  }
  let storedId = id
  const release = plan.keepExpired(store)
  let unobserve = plan.waiters.observe(store, id, observation)
  closed.addEventListener('abort', change.notify, { once: true })

  /**
   * Handles a read that found no job.
   * @throws unless the job has just expired, awaits its commit, or has another id.
   */
  async function onMiss(): Promise<void> {
    isMissing = false
    if (wasSeen || isResolved) {
      const expired = await plan.getExpired(storedId)
      if (expired !== undefined) return observation.seen(expired)
      if (latest === undefined) throw absent(subject, id, wasSeen)
      return
    }
    const lookup = async () => (await plan.getIfInstant(id)) ?? plan.resolveAlias(id)
    const to = await lookup().catch((error: unknown) => {
      // The next poll tries again.
      if (outcomeOf(error) === 'invalid' || !plan.isExpected(id)) throw error
      return undefined
    })
    if (wasSeen) return
    if (typeof to === 'object') return observation.seen(to)
    if (to === undefined) {
      if (!plan.isExpected(id)) throw absent(subject, id, false)
      return
    }
    isResolved = true
    storedId = to
    unobserve()
    unobserve = plan.waiters.observe(store, to, observation)
    const stored = await plan.get(to)
    if (!wasSeen) observation.seen(stored)
  }

  return {
    observation,
    wasSeen: () => wasSeen,
    async next() {
      for (;;) {
        const job = latest
        if (signal?.aborted) throw cancelled(signal)
        if (job !== undefined) {
          if (!hasEnded(job.status)) latest = undefined
          return job
        }
        if (closed.aborted) throw closed.reason
        await (isMissing ? onMiss() : change.wait({ signal }))
      }
    },
    stop() {
      release()
      unobserve()
      closed.removeEventListener('abort', change.notify)
    },
  }
}

function absent(subject: string, id: string, wasSeen: boolean): Error {
  const options = { details: { id } }
  if (!wasSeen) {
    const message = `${subject} has no id "${id}": it was never begun, or is no longer retained`
    return new InvalidArgumentError(message, options)
  }
  const message = `"${id}" of ${subject} was discarded, or has expired, before its end could be read`
  return new OutcomeUnknownError(message, options)
}

async function endOf({ values }: WaitingPlan, job: Watched): Promise<JobEnd<unknown>> {
  for (;;) {
    const seen = await job.next()
    if (hasEnded(seen.status)) return values.readEnd(seen)
  }
}

async function found(
  plan: WaitingPlan,
  id: string,
  options: Waiting | undefined,
  get = plan.get,
): Promise<Watched> {
  requireOptions('options', options)
  if (options?.signal?.aborted) throw cancelled(options.signal)
  const job = watched(plan, await plan.open(), id, options?.signal)
  try {
    const stored = await get(id)
    // Keep a state that a local worker has published meanwhile. It may be newer, and is published only once.
    if (!job.wasSeen()) job.observation.seen(stored)
  } catch (error) {
    // After a transient error, the poller reads the job again and reports the outage.
    if (!(error instanceof UnavailableError || error instanceof OutcomeUnknownError)) {
      job.stop()
      throw error
    }
  }
  job.observation.isStored = true
  return job
}

export async function wait(
  plan: WaitingPlan,
  id: string,
  options?: Waiting,
  get?: JobCore['get'],
): Promise<JobEnd<unknown>> {
  const job = await found(plan, id, options, get)
  return endOf(plan, job).finally(job.stop)
}

export async function run(
  plan: WaitingPlan,
  job: NewJob,
  options?: Waiting,
): Promise<JobEnd<unknown>> {
  if (options?.signal?.aborted) throw cancelled(options.signal)
  // Subscribe first, because a local worker may finish the job before `add` resolves.
  const own = watched(plan, await plan.open(), job.id, options?.signal)
  try {
    const onAdded = plan.waiters.beforeAdd(own.observation)
    const { id, isNew } = await plan.add(job)
    if (isNew) {
      own.observation.seen({
        id,
        status: 'waiting',
        attempt: 0,
        progress: undefined,
        result: undefined,
      })
      onAdded()
    }
    const ending = isNew ? endOf(plan, own) : wait(plan, id, options, plan.getExpired)
    return await ending.catch((error: unknown) => {
      throw withUnknownOutcome(error)
    })
  } finally {
    own.stop()
  }
}

export async function* changes(
  plan: WaitingPlan,
  id: string,
  options?: Waiting,
): AsyncIterable<Seen> {
  const job = await found(plan, id, options)
  try {
    for (let seen: Seen | undefined; seen === undefined || !hasEnded(seen.status); ) {
      seen = await job.next()
      yield seen
    }
  } catch (error) {
    if (!options?.signal?.aborted) throw error // an aborted iteration just ends
  } finally {
    job.stop()
  }
}

export async function* watch(
  plan: WaitingPlan,
  id: string,
  options?: Waiting,
): AsyncIterable<JobUpdate<unknown, StoredStatus>> {
  let last: Seen | undefined
  for await (const seen of changes(plan, id, options)) {
    const { status, progress } = seen
    const attempt = attemptOf(seen.attempt)
    const isSame = status === last?.status && attempt === last.attempt && progress === last.progress
    last = { ...seen, attempt }
    if (isSame) continue
    yield {
      status,
      attempt,
      ...(progress !== undefined && { progress: plan.values.readProgress(seen.id, progress) }),
      ...(hasEnded(status) && plan.values.readEnd(seen)),
    }
  }
}
