/**
 * Commands that cancel or force a run, or resolve a parked one. Most append a journal entry and wake the run, and only its worker calls
 * user code. They need no workflow function, so the console uses them too.
 *
 * Terms:
 * - A *parked* run has stopped at a failure or at a difference from its code, and waits for `retry`, `skip` or `rollBack`.
 *   `repairs.ts` says what each does to the history.
 * - A *pivot* is a step that cannot be undone. Once it may have taken effect, a cancel has no effect.
 * - `history.stop` is the cancel or failure after which the run compensates. Only that of a failure has an `error`.
 * - A *ticket* is a run's request for a key of `flow.exclusive`. The *arbiter* is the worker that grants keys.
 */

import { errorMessage } from '../../../../core/errors/describe-error.ts'
import { OutcomeUnknownError } from '../../../../core/errors/errors.ts'
import type { WriteResult } from '../../../../core/ports/jobs/job-exchange.ts'
import {
  hasEnded,
  type JournalEntry,
  type StoredStatus,
} from '../../../../core/ports/jobs/stored-job.ts'
import type { BulkCommand } from '../../core/bulk.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { resolveRetainMs } from '../../core/options.ts'
import type { JobError } from '../../core/types.ts'
import { isAttachedChild } from '../../job/commands.ts'
import { inBatches, withChildren } from '../children/child-client.ts'
import { getKeyStore, keyOf } from '../exclusive/key-store.ts'
import { releaseEndedRuns } from '../fork/shared-steps.ts'
import { markFinallySteps, parkedKeysOf, reopenAbortedWaits } from '../repair/resume-plan.ts'
import { type Entry, type ParkedEntry, parseCallKey } from '../replay/entries.ts'
import { History } from '../replay/history.ts'
import { reportEnd } from '../report-end.ts'
import { statusesAcceptingMessages } from './messages.ts'
import { readHistory } from './view.ts'

const wake = { to: 'wake' } as const
const unstarted: readonly StoredStatus[] = ['delayed', 'waiting']
const unfinished: readonly StoredStatus[] = [...statusesAcceptingMessages, 'compensating']

export const wallMs = (client: JobClient): number =>
  Math.floor(client.options.node.runtime.clock.wallMs())

export const encodeEntry = (client: JobClient, id: string, entry: Entry): JournalEntry =>
  client.values.encodeEntry(id, 'a journal entry', entry)

/**
 * A run that has not started is ended in the store. Any other gets a `cancel` entry, on which its worker acts. That write is
 * not conditional on the journal's length, so a pivot or a failure can come first, and a second read tells whether one did.
 * @param countsEarlier whether to return `true` for a run that was already cancelled.
 */
export async function cancelRun(
  client: JobClient,
  id: string,
  countsEarlier = true,
): Promise<boolean> {
  const { node, name: workflow } = client.options
  const result = await client.cancel(id, unstarted)
  if (result.outcome === 'applied') reportEnd(node, { workflow, id }, 'cancelled')
  if (result.outcome !== 'refused') return result.outcome === 'applied'
  if (hasEnded(result.status)) return countsEarlier && result.status === 'cancelled'
  const before = await readHistory(client, id)
  if (before.stop !== undefined) return countsEarlier && before.stop.error === undefined
  if (before.isPastPivot) return false
  const entries = [encodeEntry(client, id, { type: 'cancel', atMs: wallMs(client) })]
  const written = await client.write({ id, from: unfinished, entries, move: wake })
  if (written.outcome !== 'applied')
    return written.outcome === 'refused' && written.status === 'cancelled'
  // The journal decides whether the cancel came before a pivot or a failure.
  const after = await readHistory(client, id).catch((cause: unknown) => {
    const message = `run "${id}" of ${client.subject} may have been cancelled; cancel it again: ${errorMessage(cause)}`
    throw new OutcomeUnknownError(message, { cause, details: { id } })
  })
  if (after.stop !== undefined) return after.stop.error === undefined
  // The journal had at least the `cancel` entry. If it is empty now, the run has ended and its retention has passed.
  const hasExpired = after.length === 0
  return hasExpired
}

export function cancelCommand(client: JobClient): BulkCommand {
  // A run that has started keeps its status until a worker has seen the cancel, so it can be listed twice.
  const started = new Set<string>()
  return {
    method: 'cancelAll',
    statuses: statusesAcceptingMessages,
    followsMoves: true,
    async apply({ id }, from) {
      if (started.has(id)) return false
      if (await cancelUnstarted(client, id, from)) return true
      if (from.every((status) => unstarted.includes(status))) return false
      started.add(id)
      return cancelRun(client, id, false)
    },
  }
}

async function cancelUnstarted(
  client: JobClient,
  id: string,
  from: readonly StoredStatus[],
): Promise<boolean> {
  const statuses = unstarted.filter((status) => from.includes(status))
  if (statuses.length === 0 || (await client.cancel(id, statuses)).outcome !== 'applied')
    return false
  reportEnd(client.options.node, { workflow: client.options.name, id }, 'cancelled')
  return true
}

/**
 * Retries until the journal is unchanged between the read and the write.
 * @param write must set `seen`. It returns `undefined` to refuse the command.
 */
export async function updateParkedRun(
  client: JobClient,
  id: string,
  command: string,
  write: (history: History) => Promise<WriteResult | undefined> | undefined,
): Promise<boolean> {
  const { node, name: workflow } = client.options
  for (;;) {
    const history = await readHistory(client, id)
    // An id that is still in the outbox may become an alias of a parked run.
    if (history.length === 0) await client.get(id)
    const result = history.parked === undefined ? undefined : await write(history)
    if (result?.outcome === 'behind') continue
    if (result?.outcome !== 'applied') return false
    node.observer.event('workflowOperated', { workflow, id, command })
    return true
  }
}

/**
 * Stores an operator's command and wakes the run, unless the journal has grown since `history` was read. The entries that
 * prepare the command, `earlier`, go before it in the same write, and `later` after it.
 */
export function unpark(
  client: JobClient,
  id: string,
  history: History,
  entry: Entry,
  later: readonly Entry[] = [],
): Promise<WriteResult> {
  const status =
    history.stop === undefined && entry.type !== 'rollBack' ? 'running' : 'compensating'
  const parked = history.parked as ParkedEntry
  const keys = parkedKeysOf(history)
  // Release 0.4 parked some runs without keys. The inferred keys are stored first, so that the command acts on them.
  const earlier: Entry[] = keys.length > parked.keys.length ? [{ ...parked, keys }] : []
  // What the function did while the error propagated, as in a `finally` block, may have to happen again after the repair.
  if (entry.type !== 'rollBack' && parked.cause !== 'code')
    earlier.push(
      ...markFinallySteps(history, keys, parked.error),
      ...reopenAbortedWaits(history, keys),
    )
  if (entry.type === 'retry' && parked.replacesOnRetry)
    for (const key of keys) earlier.push({ type: 'replaced', key, atMs: entry.atMs })
  const entries = [...earlier, entry, ...later].map((one) => encodeEntry(client, id, one))
  return client.write({ id, from: ['parked'], seen: history.length, entries, status, move: wake })
}

export function skipStep(
  client: JobClient,
  id: string,
  step: string | undefined,
): Promise<boolean> {
  return updateParkedRun(client, id, 'skip', (history) => {
    const key = parkedKeysOf(history)[0]
    if (key === undefined || parseCallKey(key).name !== (step ?? parseCallKey(key).name))
      return undefined
    return unpark(client, id, history, { type: 'skip', atMs: wallMs(client) })
  })
}

function operatorError(history: History, code: string, message: string): JobError {
  const cause = history.parked?.error ?? history.stop?.error
  return {
    name: 'Error',
    code,
    message,
    outcome: 'unknown',
    ...(cause === undefined ? {} : { cause }),
  }
}

/** Whether exactly one pivot of a parked run may have taken effect, without being known to have. */
export function isParkedAtPivot(history: History): boolean {
  const [pivot, ...others] = [...history.pivots].filter(({ mayHaveEffect }) => mayHaveEffect)
  if (pivot === undefined || others.length > 0) return false
  return pivot.end !== 'completed' && pivot.end !== 'skipped'
}

export function rollBackRun(client: JobClient, id: string, reason: string): Promise<boolean> {
  return updateParkedRun(client, id, 'rollBack', (history) => {
    if (!isParkedAtPivot(history)) return undefined
    const error = operatorError(history, 'rolled-back', reason)
    return unpark(client, id, history, { type: 'rollBack', error, atMs: wallMs(client) })
  })
}

/**
 * Ends a run as `failed` without its worker, and so without compensations. It then cleans up in place of that worker: it
 * cancels the attached children, and releases the tickets and the steps that are shared with forks.
 *
 * The cleanup also runs for a run that had already failed, so that a second call completes one that was interrupted.
 * @returns whether this call has ended the run.
 */
export async function forceRun(client: JobClient, id: string, reason: string): Promise<boolean> {
  const { node, name: workflow } = client.options
  const job = await client.get(id)
  if (job === undefined) return false
  client.values.requireSecret(job)
  const history = new History(id, client.values)
  await readKnownEntries(client, id, history)
  const { revision } = history
  const keys = getKeyStore(node)
  // If this process is lost before the releases below, the arbiter soon finds that the run has ended.
  await inBatches([...history.tickets.open.values()], (ticket) =>
    keys.send(keyOf(ticket), { type: 'recheck' }),
  )
  const end = client.values.encodeEnd(id, {
    status: 'failed',
    error: operatorError(history, 'forced', reason),
  })
  const move = { to: 'end', inMs: resolveRetainMs(client.options, 'failed'), ...end } as const
  const isForced = (await client.write({ id, from: unfinished, move })).outcome === 'applied'
  if (isForced) {
    node.observer.event('workflowOperated', { workflow, id, command: 'force' })
    reportEnd(node, { workflow, id }, 'failed', reason)
    // If this fails, a worker notifies the parent later.
    const ended = await client.getStored(id).catch(() => undefined)
    if (ended?.state === 'reporting') await client.internals.notifyParent(ended)
  } else if (job.status !== 'failed') return false
  try {
    await readKnownEntries(client, id, history)
    await cancelAttachedChildren(client, history)
    // Tickets that were requested after a `resume` are still in use.
    const { open, lastReleased } = history.tickets
    const tickets = history.revision === revision ? [...open.values(), ...lastReleased] : []
    await inBatches(tickets, (ticket) => keys.release({ workflow, id }, ticket))
    await releaseEndedRuns(client, { job, history })
  } catch (cause) {
    const message = `run "${id}" of ${client.subject} has ended, but its children may still run; force it again: ${errorMessage(cause)}`
    throw new OutcomeUnknownError(message, { cause, details: { id } })
  }
  return isForced
}

async function readKnownEntries(client: JobClient, id: string, history: History): Promise<void> {
  for (const stored of await client.journal(id, history.length)) {
    try {
      history.append(stored)
    } catch {
      // A damaged or newer entry may be why the run is stuck, so it must not prevent `force`.
      history.append(stored, { type: 'extended' })
    }
  }
}

export async function cancelChild(client: JobClient, id: string): Promise<void> {
  await (client.options.kind === 'job'
    ? client.cancel(id, [...unstarted, 'running'])
    : cancelRun(client, id))
}

export async function cancelAttachedChildren(client: JobClient, history: History): Promise<void> {
  const open = [...history.children.values()].flatMap(({ end, child }) => (!end && child) || [])
  await withChildren(client, (find) =>
    inBatches(open, async (child) => {
      const { client: childClient, job } = await find(child)
      if (job !== undefined && isAttachedChild(job)) await cancelChild(childClient, job.id)
    }),
  )
}
