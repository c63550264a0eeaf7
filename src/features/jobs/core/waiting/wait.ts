/**
 * Implements `wait`, `run` and `watch` as subscriptions to the status poller.
 *
 * The poller reports each state of the job, or that the store has no such job. A missing job is not yet an error. It may be in an open
 * transaction or in the outbox, it may have joined another job under an alias, or it may have ended and expired between two polls.
 * `onMiss` tells these cases apart.
 */

import {
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../../core/errors/errors.ts'
import { withUnknownOutcome } from '../../../../core/errors/inner-outcome.ts'
import { requireOptions } from '../../../../core/options/arguments.ts'
import type { JobStore, NewJob } from '../../../../core/ports/jobs/job-store.ts'
import { hasEnded, type StoredStatus } from '../../../../core/ports/jobs/stored-job.ts'
import type { Waiting } from '../../../../core/ports/node.ts'
import { limitRead } from '../../../../core/primitives/calls/limited-reads.ts'
import type { Timers } from '../../../../core/runtime/clock.ts'
import { abortedWaitError } from '../../../../core/runtime/lifecycle/until-aborted.ts'
import { notifier } from '../../../../core/runtime/notifier.ts'
import type { JobClient } from '../internal-types.ts'
import { isInOutbox } from '../outbox/delivery.ts'
import type { JobEnd, JobUpdate } from '../types.ts'
import { decodeAttempt } from '../worker/lease-format.ts'
import { readThroughOutage } from './retried-reads.ts'
import type { JobSnapshot, StatusListener, StatusPoller } from './status-poller.ts'
import { getWindDown } from './wind-down.ts'

export interface WaitContext
  extends Pick<
    JobClient,
    'options' | 'internals' | 'subject' | 'values' | 'open' | 'add' | 'getStored'
  > {
  readonly poller: StatusPoller
  readonly timers: Timers
  /** Aborts when the feature has stopped. */
  readonly closed: AbortSignal
  /** Whether this process has just begun the job in a transaction, which may still be open. */
  isExpected(id: string): boolean
  getAfterDelivery(id: string, signal: AbortSignal): ReturnType<JobClient['get']>
  keepExpired(store: JobStore): () => void
  getExpired: JobClient['get']
  /** With a retention of 0, a job can expire between `begin` and `wait`. This finds it then. */
  getIfZeroRetention: JobClient['get']
  /** Finds the job behind an id that the store does not have. */
  resolveAlias(id: string): Promise<string | undefined>
}

interface Subscription {
  readonly listener: StatusListener
  /** Resolves with the latest state once there is a new one. Intermediate states are skipped. */
  next(): Promise<JobSnapshot>
  wasSeen(): boolean
  stop(): void
}

function subscribe(
  context: WaitContext,
  store: JobStore,
  id: string,
  signal?: AbortSignal,
): Subscription {
  const { subject, closed } = context
  const change = notifier(context.timers)
  /** The state that `next` has yet to return. An end stays here for good. */
  let latest: JobSnapshot | undefined
  /** The job has existed, so a later miss means that it has expired or was discarded. */
  let wasSeen = false
  /** The last read found no job, and `onMiss` has yet to handle that. */
  let isMissing = false
  let isAliasResolved = false
  /** Tells the job from a later one with its id. */
  let createdAtMs: number | undefined
  /** The id now belongs to a later job, whose states are ignored. */
  let isReplaced = false
  /** Of the latest `lookUp`. */
  let lookupAbort: AbortController | undefined
  const listener: StatusListener = {
    isStored: false,
    onSnapshot(job) {
      if (latest !== undefined && hasEnded(latest.status)) return
      createdAtMs ??= job?.createdAtMs
      isReplaced ||= (job?.createdAtMs ?? createdAtMs) !== createdAtMs
      if (job !== undefined && !isReplaced) {
        latest = job
        wasSeen = true
      }
      isMissing = job === undefined
      if (!isMissing) lookupAbort?.abort()
      change.notify()
    },
  }
  /** Differs from `id` once an alias is resolved. */
  let storedId = id
  const release = context.keepExpired(store)
  let unsubscribe = context.poller.subscribe(store, id, listener)
  closed.addEventListener('abort', change.notify, { once: true })
  // A stopping node goes on executing runs while a caller waits for one.
  const { kind, node } = context.options
  const windDown = kind === 'workflow' ? getWindDown(node) : undefined
  windDown?.addWaiter()
  const endWorkerWait = windDown && node.runtime.callGate?.awaitWorker()

  /** The wait for the outbox ends early if the job appears, the caller aborts, or the feature stops. */
  async function lookUp(): Promise<JobSnapshot | string | undefined> {
    lookupAbort = new AbortController()
    const abort = (): void => lookupAbort?.abort()
    for (const source of [signal, closed]) source?.addEventListener('abort', abort)
    const { signal: either } = lookupAbort
    try {
      return await limitRead(
        context.options.node,
        either,
        async () =>
          (await context.getAfterDelivery(id, either)) ??
          (await context.getIfZeroRetention(id)) ??
          (await context.resolveAlias(id)),
      )
    } finally {
      for (const source of [signal, closed]) source?.removeEventListener('abort', abort)
    }
  }

  /**
   * Handles a read that found no job.
   * @throws unless the job has just expired, awaits its commit or the relay, or has another id.
   */
  async function onMiss(): Promise<void> {
    isMissing = false
    if (wasSeen || isAliasResolved) {
      const expired = await readThroughOutage(context, signal, () => context.getExpired(storedId))
      if (expired !== undefined) return listener.onSnapshot(expired)
      // A state may have arrived during that read.
      if (latest === undefined) throw missingJobError(subject, id, wasSeen)
      return
    }
    const jobOrId = await lookUp().catch((error: unknown) => {
      if (lookupAbort?.signal.aborted || isInOutbox(error, 'waiting')) return null
      const isFinal = outcomeOf(error) === 'invalid' || isInOutbox(error, 'dead')
      if (isFinal || !context.isExpected(id)) throw error
      return null
    })
    // After `null`, the next poll tries again.
    if (wasSeen || jobOrId === null) return
    if (typeof jobOrId === 'object') return listener.onSnapshot(jobOrId)
    if (jobOrId === undefined) {
      if (!context.isExpected(id)) throw missingJobError(subject, id, false)
      return
    }
    isAliasResolved = true
    storedId = jobOrId
    unsubscribe()
    unsubscribe = context.poller.subscribe(store, jobOrId, listener)
    const stored = await readThroughOutage(context, signal, () => context.getStored(jobOrId))
    if (!wasSeen) listener.onSnapshot(stored)
  }

  return {
    listener,
    wasSeen: () => wasSeen,
    async next() {
      for (;;) {
        const job = latest
        if (signal?.aborted) throw abortedWaitError(signal)
        if (job !== undefined) {
          if (!hasEnded(job.status)) latest = undefined
          return job
        }
        if (isReplaced) throw missingJobError(subject, id, true)
        if (closed.aborted) throw closed.reason
        await (isMissing ? onMiss() : change.wait({ signal }))
      }
    },
    stop() {
      windDown?.removeWaiter()
      endWorkerWait?.()
      release()
      unsubscribe()
      closed.removeEventListener('abort', change.notify)
    },
  }
}

function missingJobError(subject: string, id: string, wasSeen: boolean): Error {
  const options = { details: { id } }
  if (!wasSeen) {
    const message = `${subject} has no id "${id}": it was never begun, or is no longer retained`
    return new InvalidArgumentError(message, options)
  }
  const message = `"${id}" of ${subject} was discarded or replaced, or has expired, before its end could be read`
  return new OutcomeUnknownError(message, options)
}

async function waitForEnd(
  { values }: WaitContext,
  subscription: Subscription,
): Promise<JobEnd<unknown>> {
  for (;;) {
    const snapshot = await subscription.next()
    if (hasEnded(snapshot.status)) return values.decodeEnd(snapshot)
  }
}

/** The state of a job that this process has just added is known without a read. */
function followAdded({ poller }: WaitContext, { listener }: Subscription, id: string): void {
  listener.onSnapshot({ id, status: 'waiting', attempt: 0, progress: undefined, result: undefined })
  listener.isStored = true
  listener.readFromMs ??= poller.firstReadMs(id)
  poller.pollSoon()
}

async function subscribeAndRead(
  context: WaitContext,
  id: string,
  options: Waiting | undefined,
  get = context.getStored,
): Promise<Subscription> {
  requireOptions('options', options)
  const { node } = context.options
  const signal = options?.signal
  const subscription = subscribe(context, await limitRead(node, signal, context.open), id, signal)
  try {
    const stored = await limitRead(node, signal, () => get(id))
    // Keep a state that a local worker has published meanwhile. It may be newer, and is published only once.
    if (!subscription.wasSeen()) subscription.listener.onSnapshot(stored)
  } catch (error) {
    // After a transient error, the poller reads the job again and reports the outage.
    if (!(error instanceof UnavailableError || error instanceof OutcomeUnknownError)) {
      subscription.stop()
      throw error
    }
  }
  subscription.listener.isStored = true
  return subscription
}

export async function wait(
  context: WaitContext,
  id: string,
  options?: Waiting,
  get?: JobClient['get'],
): Promise<JobEnd<unknown>> {
  requireOptions('options', options)
  const store = context.internals.storeIfOpen()
  const isJustAdded = store !== undefined && context.poller.firstReadMs(id) !== undefined
  const subscription = isJustAdded
    ? subscribe(context, store, id, options?.signal)
    : await subscribeAndRead(context, id, options, get)
  if (isJustAdded) followAdded(context, subscription, id)
  return waitForEnd(context, subscription).finally(subscription.stop)
}

export async function run(
  context: WaitContext,
  job: NewJob,
  options?: Waiting,
  onStored?: (id: string) => void,
): Promise<JobEnd<unknown>> {
  if (options?.signal?.aborted) throw abortedWaitError(options.signal)
  // Subscribe first, because a local worker may finish the job before `add` resolves.
  const subscription = subscribe(context, await context.open(), job.id, options?.signal)
  // A later call may replace the input of a debounced job.
  if (job.debounce === undefined) subscription.listener.input = job.input
  try {
    const { id, isNew } = await context.add(job)
    onStored?.(id)
    if (isNew) followAdded(context, subscription, id)
    const ending = isNew
      ? waitForEnd(context, subscription)
      : wait(context, id, options, context.getExpired)
    return await ending.catch((error: unknown) => {
      throw withUnknownOutcome(error, { id })
    })
  } finally {
    subscription.stop()
  }
}

export async function* changes(
  context: WaitContext,
  id: string,
  options?: Waiting,
): AsyncIterable<JobSnapshot> {
  if (options?.signal?.aborted) throw abortedWaitError(options.signal)
  let subscription: Subscription | undefined
  try {
    subscription = await subscribeAndRead(context, id, options)
    for (
      let snapshot: JobSnapshot | undefined;
      snapshot === undefined || !hasEnded(snapshot.status);
    ) {
      snapshot = await subscription.next()
      yield snapshot
    }
  } catch (error) {
    if (!options?.signal?.aborted) throw error // an aborted iteration just ends
  } finally {
    subscription?.stop()
  }
}

export async function* watch(
  context: WaitContext,
  id: string,
  options?: Waiting,
): AsyncIterable<JobUpdate<unknown, StoredStatus>> {
  let last: JobSnapshot | undefined
  for await (const snapshot of changes(context, id, options)) {
    const { status, progress } = snapshot
    const attempt = decodeAttempt(snapshot.attempt)
    const isSame = status === last?.status && attempt === last.attempt && progress === last.progress
    last = { ...snapshot, attempt }
    if (isSame) continue
    yield {
      status,
      attempt,
      ...(progress !== undefined && {
        progress: context.values.decodeProgress(snapshot.id, progress),
      }),
      ...(hasEnded(status) && context.values.decodeEnd(snapshot)),
    }
  }
}
