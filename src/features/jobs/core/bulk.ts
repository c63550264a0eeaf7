/**
 * `cancelAll`, `retryAll` and `discardAll`: one command for each job that `list` finds, in batches.
 *
 * The command must change the jobs that matched at the time of the call and no later ones, while workers and producers go on. The store
 * has no snapshot, and lists by the time at which a job got its status. So the command reads the newest such time first (`newestMs`), which
 * is a bound by the store's own clock:
 * 1. It waits until the jobs that had committed to the outbox are relayed. They are stored after the bound, but count.
 * 2. It changes the jobs up to the bound.
 * 3. A job that has changed its status meanwhile, as from `waiting` to `running`, has moved beyond the bound. With `followsMoves`, further
 *    passes list those jobs, and change the ones that must have matched before.
 *
 * The command is not atomic. If it fails after a change, the outcome is `unknown`, and the error has the count.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import {
  endStatuses,
  type StoredJob,
  type StoredStatus,
} from '../../../core/ports/jobs/stored-job.ts'
import { limitRead } from '../../../core/primitives/calls/limited-reads.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { abortedWaitError } from '../../../core/runtime/lifecycle/until-aborted.ts'
import type { JobClient } from './internal-types.ts'
import { statusesByKind } from './job-client.ts'
import { listMerged, toPageRequests } from './listing.ts'
import { findCommitted } from './outbox/delivery.ts'
import type { ListOptions } from './types.ts'

export interface BulkCommand {
  readonly method: string
  /** The statuses to which the command can apply. */
  readonly statuses: readonly StoredStatus[]
  /** The statuses to select if the filter names none. The default is `statuses`. */
  readonly defaultStatuses?: readonly StoredStatus[]
  /** Whether to make further passes for jobs that moved from one selected status to another during the listing. */
  readonly followsMoves?: boolean
  /** @param from the statuses of the filter. @returns whether it has changed the job. */
  apply(job: StoredJob, from: readonly StoredStatus[]): Promise<boolean>
}

type Filter = ListOptions<StoredStatus>

const batchMax = 200
/** How long an aborted command waits for the batch in flight, so that its count is exact on a healthy server. */
const lastBatchMs = 500
const passesMax = 10
/** The characters that a command may list before it changes a job, counting `jobLength` for the fields beside the input. */
const readAhead = { lengthMax: 32_000_000, jobLength: 500 } as const
const unstarted: readonly StoredStatus[] = ['delayed', 'waiting']

/**
 * Applies a command to every job that matched the filter at the time of the call, including those in the outbox.
 * @returns the number of jobs changed.
 */
export async function applyToAll(
  client: JobClient,
  filter: Filter | undefined = {},
  command: BulkCommand,
): Promise<number> {
  const { node, name, kind } = client.options
  const subject = `${command.method}() of ${client.subject}`
  // Even with `strict: false`, because a misspelled condition would select every job.
  toPageRequests({ observer: node.observer, strict: true }, subject, statusesByKind[kind], filter)
  requireConditions(subject, filter)
  const status = selectStatuses(subject, command, filter)
  const calledAtMs = node.runtime.clock.wallMs()
  const store = await limitRead(node, filter.signal, client.open)
  const { limit = Number.MAX_SAFE_INTEGER, signal, fromMs = 0 } = filter
  /** How many jobs have been changed. */
  let count = 0
  /** A batch is in flight, so `count` may still grow. */
  let isWriting = false

  function list(changes: Filter): AsyncIterable<StoredJob> {
    const options = { ...filter, status, ...changes }
    return listMerged(
      store,
      name,
      toPageRequests(node, subject, statusesByKind[kind], options),
      options,
    )
  }

  async function applyBatch(
    jobs: readonly StoredJob[],
    apply: BulkCommand['apply'],
  ): Promise<void> {
    if (signal?.aborted) throw abortedWaitError(signal)
    isWriting = true
    const results = await Promise.allSettled(jobs.map((job) => apply(job, status)))
    isWriting = false
    count += results.filter((result) => result.status === 'fulfilled' && result.value).length
    const errors = results.flatMap((result) =>
      result.status === 'rejected' ? [result.reason] : [],
    )
    if (errors.length > 0)
      throw errors.find((result) => outcomeOf(result) === 'unknown') ?? errors[0]
  }

  const followsMoves = command.followsMoves === true && status.length > 1
  const hasAll = (some: readonly StoredStatus[]) => some.every((one) => status.includes(one))
  // Cancelling running jobs makes workers take waiting ones, whose earlier status a later pass cannot see.
  const readsAhead =
    followsMoves && (fromMs > 0 || filter.toMs !== undefined || !hasAll(command.statuses))

  /** Changes the selected jobs in batches. With `readsAhead`, it first lists as many as it may hold in memory. */
  async function applyToEach(
    jobs: AsyncIterable<StoredJob>,
    isSelected: (job: StoredJob) => boolean,
    apply = command.apply,
  ): Promise<void> {
    const selected: StoredJob[] = []
    let length = 0
    async function flush(): Promise<void> {
      length = 0
      do await applyBatch(selected.splice(0, batchMax), apply)
      while (selected.length > 0)
    }
    for await (const job of jobs) {
      if (count + selected.length >= limit) break
      if (!isSelected(job)) continue
      selected.push(job)
      length += readAhead.jobLength + job.input.length
      const isFull = readsAhead ? length >= readAhead.lengthMax : selected.length === batchMax
      if (isFull) await flush()
    }
    await flush()
  }

  /** @returns when the latest of the matching jobs got its status, or -1. */
  async function readNewestMs(conditions = filter): Promise<number> {
    const { after: _, ...unpaged } = conditions
    const first = { ...unpaged, status, order: 'newest', limit: 1 } as const
    const pages = toPageRequests(node, subject, status, first)
    for await (const job of listMerged(store, name, pages, first)) return job.changedAtMs
    return -1
  }

  /** The store keeps no earlier status, so a job that has moved counts only if every status that it can have had matches. */
  const hadMatched = ({ createdAtMs, startedAtMs }: StoredJob, newestMs: number): boolean =>
    createdAtMs >= fromMs &&
    createdAtMs <= newestMs &&
    hasAll(startedAtMs === undefined ? unstarted : command.statuses)

  async function applyInPasses(): Promise<number> {
    const delivery = { node, name, open: client.open, signal: client.internals.closed }
    const hasUnstarted = unstarted.some((one) => status.includes(one))
    // The outbox is read first, so that a job which is relayed between the two reads is not missed.
    const committed = hasUnstarted ? await findCommitted(delivery) : undefined
    // A debounced duplicate in the outbox can give its tags to a stored job.
    const { tags: _, ...withAnyTags } = filter
    const newestMs = await readNewestMs(committed ? withAnyTags : filter)
    const unlimited = { limit: Number.MAX_SAFE_INTEGER }
    await committed?.waitForRelay(signal)
    const toMs = committed ? await readNewestMs() : newestMs
    if (toMs < 0) return 0
    const wasInOutbox = ({ id }: StoredJob): boolean => committed?.has(id) === true
    await applyToEach(
      list({ toMs, ...(committed && unlimited) }),
      (job) => job.changedAtMs <= newestMs || wasInOutbox(job),
    )
    if (!followsMoves || !hasAll(unstarted) || filter.after !== undefined) return count
    for (let passes = 1; passes < passesMax && count < limit; passes += 1) {
      const countBefore = count
      await applyToEach(
        list({ ...unlimited, fromMs: Math.max(fromMs, newestMs) }),
        (job) => hadMatched(job, newestMs) || wasInOutbox(job),
        async (job, from) =>
          !(await wasRetriedAfter(client, job, calledAtMs)) && command.apply(job, from),
      )
      if (count === countBefore) break
    }
    return count
  }

  const applying = client.writes.calls.run(applyInPasses)
  applying.catch(() => {}) // the caller may have left
  try {
    return await limitRead(node, signal, () => applying).catch(async (error: unknown) => {
      if (!isWriting) throw error
      const limit = { subject, timeoutMs: lastBatchMs, outcome: 'unknown' } as const
      return limitCall(node.runtime, limit, () => applying)
    })
  } catch (cause) {
    if (count === 0 && outcomeOf(cause) !== 'unknown') throw cause
    const message = `${subject} has changed at least ${count} and then stopped; call it again: ${errorMessage(cause)}`
    throw new OutcomeUnknownError(message, { cause, details: { count } })
  }
}

/** Such a job had ended, or has since, so its times do not show that it matched. */
async function wasRetriedAfter(
  client: JobClient,
  job: StoredJob,
  sinceMs: number,
): Promise<boolean> {
  if (job.entries === 0) return false
  return (await client.journal(job.id)).some((stored) => {
    try {
      const { type, atMs, isFollowUp } = client.values.decodeEntry(job.id, stored) as Record<
        string,
        unknown
      >
      return (type === 'retried' || type === 'resume') && !isFollowUp && Number(atMs) > sinceMs
    } catch {
      return false // an unreadable entry must not keep a job from being cancelled
    }
  })
}

/** A condition that is ignored would select every job. Those of a promise or a `Map` are not properties. */
function requireConditions(subject: string, filter: Filter): void {
  const type = Object.prototype.toString.call(filter).slice('[object '.length, -1)
  if (type !== 'Object') {
    throw new InvalidArgumentError(
      `filter of ${subject} is a ${type}, which would select all; expected a plain object`,
    )
  }
  const { after: _after, limit: _limit, order: _order, signal: _signal, ...conditions } = filter
  for (const [name, value] of Object.entries(conditions)) {
    if (value !== undefined && (name !== 'tags' || Object.keys(value).length > 0)) continue
    throw new InvalidArgumentError(
      `${name} of ${subject} is empty, which would select all; expected a value, or no such property`,
    )
  }
}

function selectStatuses(
  subject: string,
  { statuses, defaultStatuses = statuses }: BulkCommand,
  filter: Filter,
): readonly StoredStatus[] {
  const requested = [filter.status ?? defaultStatuses].flat()
  const applicable = requested.filter((status) => statuses.includes(status))
  if (applicable.length === 0 && requested.length > 0) {
    throw new InvalidArgumentError(
      `${subject} changes nothing with the status ${requested.join(', ')}; it applies to ${statuses.join(', ')}`,
    )
  }
  return applicable
}

export const discardCommand = (client: JobClient): BulkCommand => ({
  method: 'discardAll',
  statuses: endStatuses,
  async apply(job, from) {
    if (job.state === 'reporting') await client.internals.notifyParent(job)
    return (await client.write({ id: job.id, from, move: { to: 'delete' } })).outcome === 'applied'
  },
})
