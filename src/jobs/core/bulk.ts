/**
 * `cancelAll`, `retryAll` and `discardAll`: one command for each job that `list` finds, in batches.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import { InvalidArgumentError, OutcomeUnknownError, outcomeOf } from '../../errors.ts'
import { endStatuses, type StoredJob, type StoredStatus } from '../../ports/jobs/stored-job.ts'
import { reportMisuse } from '../../ports/options/misuse.ts'
import { abortedWaitError } from '../../runtime/lifecycle/until-aborted.ts'
import type { JobClient } from './internal-types.ts'
import { statusesByKind } from './job-client.ts'
import { listMerged, toPageRequests } from './listing.ts'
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
const passesMax = 10

/**
 * Applies a command to every job that matches the filter, except jobs that are begun meanwhile.
 * @returns the number of jobs changed.
 */
export async function applyToAll(
  client: JobClient,
  filter: Filter | undefined = {},
  command: BulkCommand,
): Promise<number> {
  const { node, name, kind } = client.options
  const subject = `${command.method}() of ${client.subject}`
  // Strict, because a misspelled condition would select every job.
  toPageRequests({ observer: node.observer, strict: true }, subject, statusesByKind[kind], filter)
  requireConditions(subject, filter)
  const status = selectStatuses(client, subject, command, filter)
  const store = await client.open()
  const { limit = Number.MAX_SAFE_INTEGER, signal, fromMs = 0 } = filter
  let count = 0

  function list(changes: Filter): AsyncIterable<StoredJob> {
    const options = { ...filter, status, ...changes }
    return listMerged(
      store,
      name,
      toPageRequests(node, subject, statusesByKind[kind], options),
      options,
    )
  }

  async function applyBatch(jobs: readonly StoredJob[]): Promise<void> {
    if (signal?.aborted) throw abortedWaitError(signal)
    const results = await Promise.allSettled(jobs.map((job) => command.apply(job, status)))
    count += results.filter((result) => result.status === 'fulfilled' && result.value).length
    const errors = results.flatMap((result) =>
      result.status === 'rejected' ? [result.reason] : [],
    )
    if (errors.length > 0)
      throw errors.find((result) => outcomeOf(result) === 'unknown') ?? errors[0]
  }

  async function applyToEach(jobs: AsyncIterable<StoredJob>, createdByMs: number): Promise<void> {
    const batch: StoredJob[] = []
    for await (const job of jobs) {
      if (job.createdAtMs <= createdByMs) batch.push(job)
      if (batch.length === batchMax) await applyBatch(batch.splice(0))
    }
    await applyBatch(batch)
  }

  try {
    let newestMs: number | undefined
    const { after: _, ...unpaged } = filter
    const first = { ...unpaged, status, order: 'newest', limit: 1 } as const
    for await (const job of listMerged(
      store,
      name,
      toPageRequests(node, subject, status, first),
      first,
    ))
      newestMs = job.changedAtMs
    if (newestMs === undefined) return 0
    await applyToEach(list({ toMs: newestMs }), Number.POSITIVE_INFINITY)
    if (!command.followsMoves || filter.after !== undefined) return count
    for (let passes = 1, before = -1; passes < passesMax && count > before; passes += 1) {
      before = count
      if (count >= limit) break
      await applyToEach(
        list({ fromMs: Math.max(fromMs, newestMs), limit: limit - count }),
        newestMs,
      )
    }
    return count
  } catch (cause) {
    if (count === 0 && outcomeOf(cause) !== 'unknown') throw cause
    const message = `${subject} has changed at least ${count} and then stopped; call it again: ${errorMessage(cause)}`
    throw new OutcomeUnknownError(message, { cause, details: { count } })
  }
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
  client: JobClient,
  subject: string,
  { statuses, defaultStatuses = statuses }: BulkCommand,
  filter: Filter,
): readonly StoredStatus[] {
  const requested = [filter.status ?? defaultStatuses].flat()
  const applicable = requested.filter((status) => statuses.includes(status))
  if (applicable.length === 0 && requested.length > 0) {
    reportMisuse(client.options.node, {
      event: 'optionUnknown',
      key: `${subject} status`,
      message: `${subject} changes nothing with the status ${requested.join(', ')}; it applies to ${statuses.join(', ')}`,
      fields: { subject, option: 'status' },
    })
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
