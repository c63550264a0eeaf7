/**
 * Keeps a repair from retrying a failure that the function has handled with a fallback, which would do that work twice. If the
 * function throws its own error, the journal cannot tell a fallback from a `catch` that reports the failure and then throws.
 *
 * A second replay can. It runs no step, and every call succeeds in it, with a made-up result. If the function omits work that it
 * has finished, and still throws the same error, then that work was a fallback and no failure has caused the error.
 *
 * In this example, `card` has failed and `invoice` has completed. The error at the end has no `cause`:
 *
 *     try { await flow.step('card', …) } catch { await flow.step('invoice', …) }
 *     throw new Error('no address')
 *
 * The second replay, the *probe*, lets `card` succeed. The function omits `invoice` and throws the same error, so a `retry`
 * must not charge the card. If the `throw` were inside the `catch`, the probe would not throw, and `card` would be retried.
 */
import { describeError, errorText } from '../../../../core/errors/describe-error.ts'
import { isRefusal } from '../../../../core/errors/errors.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { encodeEntry } from '../client/commands.ts'
import { type ReplayedRun, startReplay } from '../definition.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { History } from '../replay/history.ts'
import type { Replay } from '../replay/replay.ts'
import { copyHistory, replayStored } from '../replay-stored.ts'
import { findCauses } from './failed-calls.ts'

/** The most calls beyond the history that the probe completes. It also ends a loop that waits for a certain result. */
const newCallsMax = 100
const checked = new WeakSet<Replay>()

/**
 * Empties `callsByError` if the probe shows that no failed call has caused `thrown`. `findFailedKeys` then blames none of them.
 * Each replay is probed at most once.
 */
export async function forgetHandledFailures(
  run: ReplayedRun,
  replay: Replay,
  thrown: unknown,
): Promise<void> {
  const { history, callsByError, calls } = replay
  if (checked.has(replay) || history.stop !== undefined) return
  checked.add(replay)
  // An error that is, or was caused by, the error of a call already shows which call to retry.
  if (findCauses(replay, thrown).length > 0) return
  const failed = [...callsByError.values()].flatMap(({ key }) => history.records.get(key) ?? [])
  const failedAt = failed[0]?.endAt ?? Infinity
  // The possible fallbacks: finished work that was first stored after the first failure.
  const later = [...history.records.values()].filter(
    ({ key, isWork, end, firstAt }) =>
      isWork && end === 'completed' && firstAt > failedAt && calls.has(key),
  )
  if (later.length === 0) return
  const probe = await replayWithoutFailures(run, history, failed, later)
  if (probe.end?.kind !== 'threw' || !isSameError(probe.end.error, thrown)) return
  if (later.some(({ key }) => !probe.calls.has(key))) callsByError.clear()
}

/**
 * Release 0.4 did not store at which call a run failed, so a repair guesses that from the journal (`inferFailedKeys`). If this
 * process has code that fits the run, this replays it up to the failure. The guess is withdrawn if the failures were handled,
 * or if the function no longer throws, as after a deploy. Only `history` in memory is changed.
 */
export async function correctGuessedFailure(
  client: JobClient,
  id: string,
  history: History,
): Promise<void> {
  const { stop, parked } = history
  const job = await client.getStored(id)
  const before = copyHistory(client, id, history, stop?.at)
  const replayed = job && (await replayStored({ client, job }, before))
  if (replayed === undefined || replayed.original.findDifference() !== undefined) return
  const { run, original } = replayed
  if (original.end?.kind === 'threw') {
    await forgetHandledFailures(run, original, original.end.error)
    if (original.callsByError.size > 0) return
  }
  if (stop !== undefined) history.stop = { ...stop, keys: [] }
  else if (parked !== undefined) history.parked = { ...parked, isOwnError: true }
}

/**
 * Compares the texts, and then the first lines of the stacks, because a message may quote a result that the probe has made up.
 * Refusals are compared by text alone: all are created in one place, so their stacks begin alike.
 */
function isSameError(first: unknown, second: unknown): boolean {
  if (errorText(first) === errorText(second)) return true
  const [place, other] = [first, second].map((error) => describeError(error).stack?.split('\n')[0])
  return place !== undefined && place === other && !isRefusal(first)
}

/** A failed call gets the result of the next finished one, because a fallback usually has the same type. */
async function replayWithoutFailures(
  { node, client, definition, about, meta, readInput }: ReplayedRun,
  history: History,
  failed: readonly CallRecord[],
  later: readonly CallRecord[],
): Promise<Replay> {
  const copy = new History(about.id, client.values)
  const succeed = (key: string, like?: CallRecord): void => {
    const result = (like && history.resultOf(like)) ?? {}
    const entry = { type: 'ended', key, status: 'completed', result, atMs: 0 } as const
    copy.append(encodeEntry(client, about.id, entry))
  }
  const failedByEnd = new Map(failed.map(({ key, endAt }) => [endAt, key]))
  for (const [at, stored] of history.stored.entries()) {
    const key = failedByEnd.get(at)
    if (key === undefined) copy.append(stored)
    else
      succeed(
        key,
        later.find(({ firstAt }) => firstAt > at),
      )
  }
  // The function now takes other branches, so it may omit or reorder any stored call.
  for (const record of copy.order) record.isMovable = true
  const run = { node, client, definition, about, meta, readInput, wasInterrupted: false }
  const probe = await startReplay(run, copy)
  for (let newCalls = 0; ; newCalls++) {
    await probe.catchUp()
    // A wait comes last, because it may be a listener that the other calls leave behind.
    const pending = [...probe.pending]
    const call = pending.find(({ plan }) => plan.inboxes === undefined) ?? pending[0]
    if (call === undefined || probe.end || probe.halted || newCalls === newCallsMax) return probe
    succeed(call.key)
  }
}
