/**
 * The sender of half messages whose evidence is the answer of the user's `checkBack` function.
 *
 * Nothing can fence the user's store, so a check could answer `rollback` for work that commits later. The sender therefore
 * postpones the first check while its work runs, and sends the message of work that returns, whatever a check has said.
 */

import { errorFields, errorText } from '../../../core/errors/describe-error.ts'
import {
  DeadlineExceededError,
  InvalidArgumentError,
  isOwnRefusal,
  OutcomeUnknownError,
} from '../../../core/errors/errors.ts'
import { checkResponse } from '../../../core/errors/http-response.ts'
import {
  afterPossibleEffect,
  escapedError,
  markCrossed,
  throwIfRefusal,
} from '../../../core/errors/inner-outcome.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import {
  decisionSpace,
  writeDocument,
} from '../../../core/primitives/decision/conditional-write.ts'
import { decodeDocument } from '../../../core/primitives/decision/decision-document.ts'
import { onAbort } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { decodeStoredPayload } from '../outbox/stored-message.ts'
import {
  awaitBriefly,
  type HalfOwnership,
  type HalfSender,
  type HalfState,
  parkUndecided,
  publish,
  requestIds,
  type SenderContext,
  storeHalfMessage,
} from './check-back.ts'
import type { LocalOutcome } from './commit-marker.ts'

/** What became of the work: it took effect, it never will, or that is not known yet. */
export type CheckBackAnswer = 'commit' | 'rollback' | 'unknown'

export interface CheckBackRequest<Payload> {
  /** The `id` that was passed to `send`. */
  readonly id: string
  /** As a consumer would receive it. */
  readonly payload: Payload
  /** 1 for the first check, and again after `redrive`. */
  readonly attempt: number
  /** Aborts when the check has taken too long, or the node stops. */
  readonly signal: AbortSignal
}

/** The argument of `work`, for a sender with `checkBack`. */
export interface CheckedWork {
  readonly id: string
  /** Aborts after `timeoutMs`, or when the node has stopped. Do not begin a write after that. */
  readonly signal: AbortSignal
}

export interface CheckBackSettings {
  checkBack(request: CheckBackRequest<unknown>): unknown
  readonly checksMax: number
  readonly checkIntervalMs: number
}

const checkTimeoutMaxMs = 30_000
/** Work that takes this many times `timeoutMs` counts as hung, and no longer postpones the check. */
const timeoutsMax = 10

export function createFunctionSender(
  context: SenderContext,
  settings: CheckBackSettings,
): HalfSender<CheckedWork> {
  return {
    send: (state, work) => send(context, state, work),
    covers: () => true,
    check: (ownership, state) => check(context, settings, ownership, state),
  }
}

/**
 * Stores the half message, runs the work, and decides by how that ends:
 *
 * - It returns: the message is committed and sent.
 * - It refuses: the message is rolled back, unless a check has committed it first.
 * - It throws anything else: the effect is unknown, so the message stays undecided for `checkBack`.
 */
async function send(
  context: SenderContext,
  state: HalfState,
  work: (message: CheckedWork) => unknown,
): Promise<void> {
  const { node, name, prefix, stored, timeoutMs } = context
  const { observer, runtime } = node
  const { id } = state
  const startedMs = runtime.clock.monotonicMs()
  const key = prefix + (await storeHalfMessage(context, state, timeoutMs))
  // `overdue` asks the work to stop, and `finished` ends the heartbeats that postpone the first check.
  const overdue = new AbortController()
  const finished = new AbortController()
  const timer = runtime.timers.schedule(timeoutMs, () => {
    observer.event('halfMessageOverdue', { name, id, timeoutMs })
    const message = `the work of message "${id}" of "${name}" took longer than timeoutMs`
    overdue.abort(new DeadlineExceededError('unknown', message))
  })
  const { signal: stopped } = context.shared
  const unlisten = onAbort(stopped, () => {
    timer.cancel()
    finished.abort()
    overdue.abort(stopped.reason)
  })
  void postponeChecks(context, key, id, finished.signal)
  try {
    try {
      throwIfRefusal(checkResponse(await work({ id, signal: overdue.signal })))
    } finally {
      unlisten()
      timer.cancel()
      finished.abort()
    }
  } catch (error) {
    if (!isOwnRefusal(error)) throw escapedError(error)
    const decided = await stored.decide(key, 'rolled-back').catch((cause: unknown) => {
      observer.event('halfMessageDelayed', { name, id, ...errorFields(cause) })
    })
    if (decided?.outcome !== 'committed') throw markCrossed(error)
    observer.event('halfMessageContradicted', { name, id, decided: 'commit', work: 'refused' })
    throw afterPossibleEffect(error)
  }
  const mayBeChecked = runtime.clock.monotonicMs() - startedMs >= timeoutMs
  let isPending = true
  const committing = commit(context, key, state, mayBeChecked).finally(() => {
    isPending = false
  })
  // The caller need not wait for a slow remote destination, once the record says that the work has returned.
  if (context.isRemote) {
    await awaitBriefly(context, committing)
    const isMarked = isPending && (await markCommitted(context, key, state))
    if (isMarked) return
  }
  await committing
}

/**
 * Stores that the work has returned while its request is still in flight, so that no check can drop the message.
 * @returns `false` if it could not, for example because a check has begun.
 */
async function markCommitted(
  { node, name }: SenderContext,
  key: string,
  state: HalfState,
): Promise<boolean> {
  try {
    const { runtime } = node
    const records = await node.port('records')
    const record = await records.get(decisionSpace, key)
    if (record === undefined) return false
    const document = decodeDocument(key, record.value)
    const hasBeenClaimed = document.epoch > 0
    if (document.status !== 'open' || hasBeenClaimed) return false
    const stamp = runtime.random.id('decision-stamp')
    const next = { ...document, stamp, state: { ...state, isCommitted: true } }
    return (await writeDocument({ runtime, records }, key, next, record.version, {})) !== undefined
  } catch (error) {
    node.observer.event('halfMessageDelayed', { name, id: state.id, ...errorFields(error) })
    return false
  }
}

/** Keeps the first check `timeoutMs` away until `finished` aborts. Never rejects. */
async function postponeChecks(
  { node, name, timeoutMs }: SenderContext,
  key: string,
  id: string,
  finished: AbortSignal,
): Promise<void> {
  // Three heartbeats in each `timeoutMs`.
  for (let beat = 0; beat < 3 * (timeoutsMax - 1) && !finished.aborted; beat += 1) {
    try {
      await sleep(node.runtime.timers, Math.floor(timeoutMs / 3), { signal: finished })
      const records = await node.port('records')
      const record = await records.get(decisionSpace, key)
      if (record === undefined) return
      const { status, epoch } = decodeDocument(key, record.value)
      const hasBeenClaimed = epoch > 0
      if (status !== 'open' || hasBeenClaimed) return
      await records.put({ space: decisionSpace, key, expected: record.version, dueInMs: timeoutMs })
    } catch (error) {
      if (finished.aborted) return
      node.observer.event('halfMessageDelayed', { name, id, ...errorFields(error) })
    }
  }
}

/**
 * Sends the message of work that has returned, or leaves it to the runner.
 * @param mayBeChecked a check may have run before the work took effect.
 */
async function commit(
  context: SenderContext,
  key: string,
  state: HalfState,
  mayBeChecked: boolean,
): Promise<void> {
  const { node, name, stored } = context
  const { id } = state
  const report = (error: unknown): void =>
    node.observer.event('halfMessageDelayed', { name, id, ...errorFields(error) })
  let isSent = true
  let isDropped = false
  await publish(context, state, mayBeChecked).catch((error: unknown) => {
    isSent = false
    report(error)
  })
  try {
    const decided = await stored.decide<HalfState, LocalOutcome>(key, 'committed', {
      followUp: !isSent,
    })
    isDropped = decided?.outcome === 'rolled-back'
    if (!isDropped) return
    const fields = { name, id, decided: 'rollback', work: 'succeeded' }
    node.observer.event('halfMessageContradicted', fields)
    // A check has dropped the message although the work succeeded. If it is unsent, a new half message must carry it.
    if (!isSent) await storeHalfMessage(context, { ...state, isCommitted: true }, 0)
  } catch (cause) {
    report(cause)
    // Without an early check, every check comes after the work, and finds its effect.
    const mayBeLost = !isSent && (mayBeChecked || isDropped)
    if (!mayBeLost) return
    throw new OutcomeUnknownError(
      `the work of "${name}" succeeded, but message "${id}" could not be sent, and a check-back may have dropped it; send it again with the same id`,
      { cause },
    )
  }
}

/**
 * Asks `checkBack` once about a half message that is due.
 * @returns `undefined` if this check has not decided it.
 */
async function check(
  context: SenderContext,
  settings: CheckBackSettings,
  ownership: HalfOwnership,
  before: HalfState,
): Promise<LocalOutcome | undefined> {
  const { node, name } = context
  const { checksMax, checkIntervalMs } = settings
  const { id, checks = 0 } = before
  const attempt = checks + 1
  const state = { ...before, checks: attempt }
  // One more than the limit: a crash may have interrupted the last check, or a deploy may have lowered the limit.
  if (checks > checksMax) {
    return parkUndecided(context, ownership, before, `no decision after ${checks} checks`)
  }
  // Counted first, so that a check that crashes its process is not repeated for ever.
  await ownership.save(state, requestIds(ownership))
  let failure: { readonly error: unknown } | undefined
  const result = await callCheckBack(context, settings, ownership, state).catch(
    (error: unknown) => {
      failure = { error }
      return 'unknown'
    },
  )
  if (result === 'rollback') return 'rolled-back'
  if (result === 'commit') {
    // Stored before the message is sent, so that only one of two conflicting decisions takes effect.
    const { won } = await ownership.resolve('committed', { ...state, isCommitted: true })
    return won ? 'committed' : undefined
  }
  if (ownership.stopped !== undefined) {
    await ownership.giveUp({ state: before, dueInMs: 0 })
    return undefined
  }
  const isLast = attempt >= checksMax
  const fields = { name, id, attempt, ...(isLast ? {} : { retryMs: checkIntervalMs }) }
  if (failure === undefined) node.observer.event('halfMessageUndecided', fields)
  else node.observer.event('halfMessageCheckFailed', { ...fields, ...errorFields(failure.error) })
  if (isLast) {
    const last = failure ? `failed: ${errorText(failure.error)}` : 'answered "unknown"'
    const reason = `no decision after ${attempt} check${attempt === 1 ? '' : 's'}; the last ${last}`
    return parkUndecided(context, ownership, state, reason)
  }
  await ownership.giveUp({ state, answered: requestIds(ownership), dueInMs: checkIntervalMs })
  return undefined
}

/** @throws the function threw, took too long or returned no answer, or the ownership has ended. */
async function callCheckBack(
  { node, name, to, timeoutMs }: SenderContext,
  { checkBack }: CheckBackSettings,
  ownership: HalfOwnership,
  { id, message, checks: attempt }: HalfState & { readonly checks: number },
): Promise<CheckBackAnswer> {
  if (ownership.stopped !== undefined) throw ownership.stopped
  const controller = new AbortController()
  const { signal } = controller
  const aborted = new Promise<never>((_, reject) => {
    signal.addEventListener('abort', () => reject(signal.reason))
  })
  const limitMs = Math.min(timeoutMs, checkTimeoutMaxMs)
  const timer = node.runtime.timers.schedule(limitMs, () => {
    const text = `checkBack of "${name}" did not answer within ${limitMs} ms`
    controller.abort(new DeadlineExceededError('unknown', text))
  })
  ownership.heed(() => {
    if (ownership.stopped !== undefined) controller.abort(ownership.stopped)
  })
  try {
    const call = decodeStoredPayload(to, id, message).then((payload) =>
      checkBack({ id, payload, attempt, signal }),
    )
    const result = await Promise.race([call, aborted])
    if (result === 'commit' || result === 'rollback' || result === 'unknown') return result
    throw new InvalidArgumentError(
      `checkBack of "${name}" returned ${shownValue(result)}; expected "commit", "rollback" or "unknown"`,
    )
  } finally {
    timer.cancel()
    ownership.heed(undefined)
  }
}
