/**
 * A request that a running job stop. Unlike `cancel`, it leaves the job `running` until its handler has returned, so that a
 * schedule can begin the next job without an overlap, and a workflow can compensate its child.
 *
 * The request is a journal entry whose key names the lease. So it is stored once, and does not apply to a later attempt or to an
 * operator's `retry`. A child's next attempt does not start, though.
 */

import { CancelledError, LeaseLostError } from '../../../core/errors/errors.ts'
import type { WriteResult } from '../../../core/ports/jobs/job-exchange.ts'
import type { StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../core/runtime/lifecycle/retry-loop.ts'
import type { Claim, JobClient } from '../core/internal-types.ts'
import type { StoredEnd } from '../core/values.ts'
import { AttemptContext } from './context.ts'
import type { JobEntry } from './journal.ts'

const stopKey = ({ lease }: StoredJob): string => `stop:${lease}`
const cancelKey = ({ lease }: StoredJob): string => `cancel:${lease}`

/** Safe to repeat. @param job as it was read while it was running. */
export async function requestStop(client: JobClient, job: StoredJob): Promise<void> {
  const { id, attempt } = job
  const entry: JobEntry = { type: 'stop', attempt }
  const entries = [client.values.encodeEntry(id, 'a stop request', entry, stopKey(job))]
  await client.write({ id, from: ['running'], entries })
}

/** An operator's stop request, which also drops a result that the handler returns before it has seen the request. */
export async function requestCancel(
  client: JobClient,
  job: StoredJob,
): Promise<WriteResult['outcome']> {
  const { id, attempt } = job
  const entry: JobEntry = { type: 'stop', attempt }
  const entries = [client.values.encodeEntry(id, 'a stop request', entry, cancelKey(job))]
  await requestStop(client, job)
  const result = await client.write({ id, from: ['running'], entries })
  return result.outcome === 'refused' && result.status === 'cancelled' ? 'applied' : result.outcome
}

/** Stores the result of a child. @returns `false` if it has ended as `cancelled` instead. */
export async function completeChild(
  client: JobClient,
  claim: Claim,
  context: AttemptContext,
  end: StoredEnd,
): Promise<boolean> {
  const { job } = claim
  let seen = job.entries + AttemptContext.linesWritten(context)
  while ((await claim.end(end, { seen })).outcome === 'behind') {
    const entries = await readNewEntries(client, claim, claim.signal)
    seen = job.entries + entries.length
    if (!entries.some(({ key }) => key === cancelKey(job))) continue
    await claim.end(client.values.encodeEnd(job.id, { status: 'cancelled' }))
    return false
  }
  return true
}

/** Retries until the signal aborts. */
function readNewEntries(client: JobClient, claim: Claim, signal: AbortSignal) {
  const { node, name, kind } = client.options
  const { job } = claim
  const task = `the worker of ${client.subject}`
  const backoff = { baseMs: 200, capMs: 5_000 }
  const failures = trackOutage(node, { task, fields: { kind, name, id: job.id }, signal })
  const options = { outage: failures, signal, backoff, stream: 'job-stop', background: true }
  const read = async () => (claim.hasLeaseEnded ? [] : client.journal(job.id, job.entries))
  return retryUntilDone(node.runtime, options, read)
}

/** Aborts the handler's signal when its claim is stopped or its job is asked to stop. Most attempts never need one. */
export class StopListener {
  /** The job must end as `cancelled`. */
  isRequested = false
  readonly #client: JobClient
  readonly #claim: Claim
  readonly #context: AttemptContext
  /** How many entries from other writers have been read without finding a stop request. */
  #checkedCount = 0
  #isReading = false
  #onLeaseLost: ((error: Error) => void) | undefined

  constructor(
    client: JobClient,
    claim: Claim,
    context: AttemptContext,
    onLeaseLost: (error: Error) => void,
  ) {
    this.#onLeaseLost = onLeaseLost
    this.#client = client
    this.#claim = claim
    this.#context = context
  }

  onChange(): void {
    const { stopReason } = this.#claim
    if (stopReason !== undefined) AttemptContext.end(this.#context, stopReason)
    else if (this.#countForeignEntries() > this.#checkedCount) this.#readJournal()
    if (!(stopReason instanceof LeaseLostError)) return
    this.#onLeaseLost?.(stopReason)
    this.#onLeaseLost = undefined
  }

  /** Counts the entries appended during this attempt, except the handler's own log lines. */
  #countForeignEntries(): number {
    return (
      this.#claim.journalLength -
      this.#claim.job.entries -
      AttemptContext.linesWritten(this.#context)
    )
  }

  #readJournal(): void {
    if (this.#isReading || this.isRequested) return
    this.#isReading = true
    const { node } = this.#client.options
    const { job } = this.#claim
    const { signal } = this.#context
    node.runtime.tasks.spawn(`the worker of ${this.#client.subject}`, async () => {
      const foreignCount = this.#countForeignEntries()
      // It fails only when the signal has aborted for another reason.
      const entries = await readNewEntries(this.#client, this.#claim, signal).catch(() => [])
      this.#isReading = false
      this.#checkedCount = Math.max(this.#checkedCount, foreignCount)
      if (this.#claim.hasLeaseEnded) return
      if (!entries.some(({ key }) => key === stopKey(job))) return this.onChange()
      this.isRequested = true
      const cause = this.#claim.meta.parent
        ? 'cancelled'
        : 'replaced by the next job of its schedule'
      const message = `"${job.id}" of ${this.#client.subject} was ${cause}`
      AttemptContext.end(this.#context, new CancelledError(message, { details: { id: job.id } }))
    })
  }
}
