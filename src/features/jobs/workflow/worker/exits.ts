/**
 * The ways in which a worker ends its lease on a run: it suspends, parks, continues or ends the run. No exit may miss a
 * signal, a cancel or a child's result, so each write is conditional on the journal's length. A steady stream of signals could
 * make that conflict forever, so each exit has a fallback:
 * - A continuation keeps the later entries.
 * - After `conflictsMax` conflicts, a suspension or parking is written unconditionally, and the run is due again soon.
 * - After as many conflicts, the segment closes the run to signals before it ends it.
 *
 * For example, a worker has read 7 entries and suspends the run with `seen: 7`. A signal has meanwhile become the eighth entry,
 * so the store answers `behind`. That is a *conflict*: the caller reads the new entry, lets the function continue, and chooses
 * its exit again. A *segment* (`segment.ts`) is the execution of a run under one lease.
 */

import { neverMs } from '../../../../core/ports/jobs/stored-job.ts'
import { skewToleranceMs } from '../../../../core/runtime/clock-skew.ts'
import type { ClaimWrite } from '../../core/internal-types.ts'
import type { StoredEnd } from '../../core/values.ts'
import { parkedRetryAtMs } from '../repair/parked-retry.ts'
import { type Entry, type ParkedEntry, parseCallKey, type SignalEntry } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'
import type { Replay } from '../replay/replay.ts'
import { reportEnd } from '../report-end.ts'
import { buildContinuationJournal, type Continuation, findUnreadMessages } from './continuation.ts'
import type { RunContext } from './run-context.ts'

export type Parking = Omit<ParkedEntry, 'type' | 'atMs' | 'seen'>

export type Exit =
  | {
      readonly kind: 'suspend'
      readonly untilMs: number
      /** The run has used its time slice, and is queued behind the other runs. */
      readonly isYielding?: boolean
    }
  | { readonly kind: 'park'; readonly parking: Parking }
  | ({ readonly kind: 'continue' } & Continuation)
  | {
      readonly kind: 'end'
      readonly end: StoredEnd
      readonly error?: string
      /** The positions of the messages that a function which has returned never got. */
      readonly unread?: ReadonlySet<number>
    }

export interface ExitOptions {
  /** The attempt count to store. If it is above 0, the next worker treats unfinished steps as interrupted. */
  readonly attempt: number
  /** How many exits have failed because the journal had grown. */
  readonly conflicts: number
  readonly progress?: string | undefined
  /** The last turn that the function has run. */
  readonly turn?: number
}

export const conflictsMax = 2
const dueAgainMs = 100
/** A run that is parked because of its code is tried again, because a deploy or another process may have code that fits. */
const recheckMinMs = 10_000
const recheckMaxMs = 86_400_000
/** A run with replies or streams is kept at least so long, so that its readers get the last of them. */
const retainForReadersMs = 10_000

/** @returns `false` if the journal has grown, and the run is still held. */
export async function storeExit(
  context: RunContext,
  history: History,
  exit: Exit,
  options: ExitOptions,
): Promise<boolean> {
  const { node, client, claim, about } = context
  const { progress, conflicts, turn = history.lastExecutedTurn } = options
  const nowMs = node.runtime.clock.wallMs()
  const seen = history.length
  if (exit.kind === 'park') return park(context, history, exit.parking, options)
  if (exit.kind === 'suspend') {
    const inMs = Math.min(neverMs, Math.max(0, Math.ceil(exit.untilMs - nowMs)))
    // `flow.patched` needs to know how far the function has run. A child stores its own end, so that entry does not show whether
    // the function has received it. The `read` marker does.
    const entries =
      turn > history.lastExecutedTurn
        ? [client.values.encodeEntry(about.id, 'a marker', { type: 'read' })]
        : []
    return release(context, history, inMs, { entries }, options, exit.isYielding)
  }
  if (exit.kind === 'continue') {
    const entries = buildContinuationJournal(context, exit, Math.floor(nowMs))
    const status = conflicts < conflictsMax && history.parked === undefined ? undefined : 'running'
    const write = { seen, attempt: 0, progress, status, clears: true, keepsLater: true } as const
    return (await claim.release(0, { ...write, entries }, true)).outcome === 'applied'
  }
  const retainMinMs = history.hasOutput || history.replies.size > 0 ? retainForReadersMs : 0
  // A wait may have consumed a message that the function never got. The marker lets `find` still list it as unread.
  const untaken = [...(exit.unread ?? [])].filter((at) => history.messages.get(at)?.isRead)
  const entries =
    untaken.length > 0
      ? [client.values.encodeEntry(about.id, 'a marker', { type: 'read', untaken })]
      : undefined
  if ((await claim.end(exit.end, { seen, progress, entries }, retainMinMs)).outcome === 'behind')
    return false
  reportEnd(node, about, exit.end.status, exit.error)
  reportUnread(context, history, exit.unread)
  const labels = { name: about.workflow, status: exit.end.status }
  node.observer.measure('workflowMs', Math.max(0, nowMs - claim.job.createdAtMs), labels)
  return true
}

/**
 * Shortens a suspension if this machine's clock is behind the store's. `behindMs` is how far: the store says that the run
 * became due at a time that is still in the future here.
 *
 * `inMs - behindMs` is the time left by the store's clock, and the run wakes then, in case a machine with a better clock takes
 * it. If the store's clock is the wrong one, that difference turns negative, and each wait is as long as the run is overdue by
 * that clock. So the intervals double.
 */
function limitForClockSkew({ node, claim }: RunContext, inMs: number): number {
  const behindMs = (claim.job.readyAtMs ?? 0) - Math.floor(node.runtime.clock.wallMs())
  if (behindMs <= skewToleranceMs || inMs >= neverMs) return inMs
  return Math.min(inMs, Math.max(skewToleranceMs, Math.ceil(Math.abs(inMs - behindMs))))
}

/**
 * Releases the run for `inMs`, provided that its journal has not grown. That condition is dropped if the run is due at once, or
 * after `conflictsMax` conflicts. The run is then due within `dueAgainMs`, so the next worker reads any entry that was missed.
 * @returns `false` after a conflict.
 */
async function release(
  context: RunContext,
  history: History,
  inMs: number,
  write: ClaimWrite,
  { attempt, conflicts, progress }: ExitOptions,
  requeue?: boolean,
): Promise<boolean> {
  const { claim } = context
  const fullWrite = { ...write, attempt, progress }
  const result = await (conflicts < conflictsMax && inMs > 0
    ? claim.release(limitForClockSkew(context, inMs), { ...fullWrite, seen: history.length })
    : claim.release(Math.min(inMs, dueAgainMs), fullWrite, requeue || conflicts >= conflictsMax))
  return result.outcome === 'applied'
}

/**
 * Chooses the exit for a function that has returned. A `signalOrBegin` that the function has not read
 * is treated as arriving after the end, so it restarts the run.
 */
export function exitAtReturn({ meta }: RunContext, replay: Replay, end: StoredEnd): Exit {
  const { history } = replay
  if (history.messages.size === 0) return { kind: 'end', end }
  const unread = findUnreadMessages(replay)
  if (meta.parent !== undefined) return { kind: 'end', end, unread }
  for (const at of unread) {
    const { orBegin } = history.read(at) as SignalEntry
    if (orBegin !== undefined)
      return { kind: 'continue', input: orBegin.input, replay, signalAt: at }
  }
  return { kind: 'end', end, unread }
}

function reportUnread(
  { node, about }: RunContext,
  history: History,
  positions: ReadonlySet<number> | undefined,
): void {
  const unread = history
    .unreadMessages(positions)
    .filter(({ kind, at }) => kind === 'signal' && !('listedUntilMs' in history.read(at)))
  const [first] = unread
  if (first === undefined) return
  node.observer.event('workflowSignalsUnread', {
    ...about,
    count: unread.length,
    signal: first.name,
  })
}

/** When a run that is not parked for its code continues by itself. */
export const retryAtMsOf = ({ records }: History, parking: Parking | undefined): number =>
  parking?.cause === 'compensation' ? parkedRetryAtMs(records.get(parking.keys[0] ?? '')) : Infinity

/**
 * Stores and reports the parking only if its reason is new, because a run that is parked for its code is parked again after
 * each recheck. The next recheck comes after as long as the run has been parked, so the intervals double.
 */
async function park(
  context: RunContext,
  history: History,
  parking: Parking,
  options: ExitOptions,
): Promise<boolean> {
  const { node, client, about } = context
  const atMs = Math.floor(node.runtime.clock.wallMs())
  const { cause, keys } = parking
  const { parked, parkedSince } = history
  // The note on a refused skip stays while the difference does.
  const reason =
    parked?.refusesSkip && parked.reason.startsWith(parking.reason) ? parked.reason : parking.reason
  const parkedMs = parkedSince?.reason === reason ? atMs - parkedSince.atMs : 0
  const inMs =
    cause === 'code'
      ? Math.min(recheckMaxMs, Math.max(recheckMinMs, parkedMs))
      : Math.min(neverMs, Math.max(recheckMinMs, retryAtMsOf(history, parking) - atMs))
  const isNewReason = parked?.reason !== reason
  const entry: Entry = { type: 'parked', ...parking, seen: history.length, atMs }
  const entries = isNewReason ? [client.values.encodeEntry(about.id, 'a journal entry', entry)] : []
  if (!(await release(context, history, inMs, { status: 'parked', entries }, options))) return false
  if (!isNewReason) return true
  const step = keys[0] === undefined ? {} : { step: parseCallKey(keys[0]).name }
  node.observer.event('workflowParked', { ...about, ...step, cause, reason })
  node.observer.count('workflowsParked', { name: about.workflow, cause })
  node.emit('workflowParked', { name: about.workflow, id: about.id, ...step, reason })
  return true
}
