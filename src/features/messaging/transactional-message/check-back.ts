/**
 * The check-back of half messages. After the sender's timeout, any process determines the outcome of its work, and sends or
 * drops the message. The evidence is a commit marker in SQL, or the result of the user's function.
 *
 * A half message is one that is stored before its local transaction runs, and is not yet sent. It is a decision, so one process
 * owns it at a time. It goes from undecided to committed (`isCommitted`) or rolled back, and is settled once it is sent or dropped.
 * If it cannot be decided or delivered, it is parked with a `reason` until an operator redrives it.
 */

import { errorFields, errorText } from '../../../core/errors/describe-error.ts'
import {
  isHoldfastError,
  isRefusal,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { retryAfterMsOf } from '../../../core/errors/retry-after.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type {
  Progress,
  WatchedFamily,
} from '../../../core/primitives/decision/attention/attention.ts'
import type {
  DecisionKind,
  DecisionRunner,
} from '../../../core/primitives/decision/decision-runner.ts'
import type { NodeRunner } from '../../../core/primitives/decision/node-runner.ts'
import { redriveRequest } from '../../../core/primitives/decision/parked-decisions.ts'
import type { Decision, Decisions, Ownership } from '../../../core/primitives/decision/types.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { Destination } from '../outbox/destination.ts'
import { sendStored } from '../outbox/stored-message.ts'
import type { LocalOutcome } from './commit-marker.ts'

export const keyRoots: readonly string[] = ['half-message/', 'checked-message/']

/** The stored state of a half message. */
export interface HalfState {
  /** The message id. Each call of `send` with this id stores another half message. */
  readonly id: string
  /** Payload and options, as in an outbox. */
  readonly message: string
  /** Wall clock. */
  readonly atMs: number
  /** A cancellation of the id may precede this message. Two machines' clocks cannot tell it from a later one, so none counts. */
  readonly followsCancel?: true
  readonly failures: number
  /** Known to be committed: its evidence is needed no more. */
  readonly isCommitted?: true
  /** Why it is parked. It waits for an operator. */
  readonly reason?: string
  /** Calls of the user's `checkBack` since it was stored or redriven. */
  readonly checks?: number
  /** The identity of the database that holds its commit marker. Absent up to 0.3. */
  readonly database?: string
}

export interface SenderContext {
  readonly node: HoldfastNode
  readonly name: string
  /** The key prefix of this sender's half messages. */
  readonly prefix: string
  readonly to: Destination<unknown>
  readonly isRemote: boolean
  readonly shared: Pick<NodeRunner, 'admit' | 'signal'>
  readonly timeoutMs: number
  readonly runner: DecisionRunner
  readonly stored: Decisions
}

export type HalfKind = DecisionKind<HalfState, LocalOutcome>
export type HalfOwnership = Ownership<HalfState, LocalOutcome>

/** What differs between commit markers and a `checkBack` function. */
export interface Evidence {
  /** The most checks at a time, if even those that hang must count. */
  readonly checksInFlightMax?: number
  /** `false`: this process has no evidence for the message, which another definition has stored. */
  covers(state: HalfState): boolean
  /**
   * @returns `undefined`: still undecided, and `ownership` was released.
   * @throws the evidence is unavailable; the check is repeated with a backoff.
   */
  check(ownership: HalfOwnership, state: HalfState): Promise<LocalOutcome | undefined>
  /** Called once the message is sent and its decision is settled. Never rejects. */
  forget?(halfKey: string): Promise<void>
}

export interface HalfSender<Message = unknown> extends Evidence {
  /** Stores the half message, runs the work, and sends or drops the message. */
  send(state: HalfState, work: (message: Message) => unknown): Promise<void>
}

/** Apart from those that hang. */
const inFlightMax = 32
const remoteInFlightMax = 64
/** How long `send` waits for a service. */
const deliveryWaitMs = 1_000
const retryBackoff = { baseMs: 1_000, capMs: 600_000, jitter: 'equal' } as const
/** How long a due message is left to a process that has its evidence, during a rolling deploy. */
const unclaimedMs = 120_000
const unclaimedMax = 1_000

/** Safe to repeat: its destination remembers the id, and when it was cancelled. */
export async function publish(
  { node, to }: SenderContext,
  { id, message, atMs, followsCancel }: HalfState,
  mayRepeat: boolean,
): Promise<void> {
  await sendStored(node, to, { id, message, at: atMs }, mayRepeat && !followsCancel)
}

/** Makes a stop wait for work that outlasts its `send`. The work must report its own failures. */
export function leaveRunning({ shared }: SenderContext, work: Promise<unknown>): void {
  // It is refused only when the time to drain is over.
  void Promise.allSettled([shared.admit(() => work)])
}

/** Waits briefly for a delivery to a service, and then leaves it running. */
export function awaitBriefly(context: SenderContext, delivery: Promise<unknown>): Promise<void> {
  leaveRunning(context, delivery)
  return settledWithin(context.node.runtime.timers, deliveryWaitMs, delivery)
}

/** @returns the half message's key, without the prefix. */
export async function storeHalfMessage(
  { node, runner, prefix }: SenderContext,
  state: HalfState,
  dueInMs: number,
): Promise<string> {
  const halfKey = `${state.id}/${node.runtime.random.id('half-message')}`
  await runner
    .open({ prefix }, halfKey, () => state, dueInMs)
    .catch((cause: unknown) => {
      if (outcomeOf(cause) !== 'unknown') throw cause
      // If it is there, the check-back finds no evidence and drops it.
      throw new UnavailableError(`message "${state.id}" could not be stored`, { cause })
    })
  return halfKey
}

/** A message that was parked undecided and then committed by hand keeps its reason until a process takes it. */
export function isParked(state: HalfState, outcome: unknown): boolean {
  return state.reason !== undefined && (outcome === undefined || state.isCommitted === true)
}

/** Its errors are in the log, and not in its state. */
function halfMessageProgress({ state, outcome }: Decision<HalfState | null, unknown>): Progress {
  if (state === null) return { isParked: false, activeAtMs: 0 }
  const { atMs, failures: attempts, isCommitted } = state
  const step = isCommitted ? 'delivery' : 'check-back'
  return {
    isParked: isParked(state, outcome),
    activeAtMs: atMs,
    decision: isCommitted && 'committed',
    failure: attempts > 0 ? { step, attempts, error: 'the log has the error' } : undefined,
  }
}

export const watchedHalfMessages: readonly WatchedFamily[] = keyRoots.map((prefix) => ({
  prefix,
  progressOf: halfMessageProgress,
}))

export const requestIds = (ownership: HalfOwnership): string[] =>
  ownership.requests.map(({ id }) => id)

export async function parkUndecided(
  { node, name }: SenderContext,
  ownership: HalfOwnership,
  state: HalfState,
  reason: string,
): Promise<undefined> {
  const { id } = state
  await ownership.giveUp({ state: { ...state, reason }, answered: requestIds(ownership) })
  node.observer.event('halfMessageParked', { name, id, reason })
  node.emit('transactionParked', { name, id, step: 'check-back' })
  return undefined
}

/**
 * Handles the half messages under `prefix`. One that `evidence` does not cover is never decided here: it is sent if it is
 * known to be committed, and parked if no other process takes it.
 * @param uncoveredReason the reason with which such a message is parked.
 */
export function checkBackKind(
  context: SenderContext,
  prefix: string,
  evidence: Evidence | undefined,
  uncoveredReason: string,
): HalfKind {
  const { node, name, timeoutMs } = context
  const isUnclaimed = unclaimedTracker(node)
  const checksInFlightMax = evidence?.checksInFlightMax

  return {
    prefix,
    concurrency: context.isRemote ? remoteInFlightMax : (checksInFlightMax ?? inFlightMax),
    discountsStalled: context.isRemote || checksInFlightMax === undefined,
    // The runner polls twice in this time.
    ttlMs: Math.min(10_000, Math.max(2_000, timeoutMs)),
    opensWhileDraining: true,
    accepts: (state, { epoch, outcome }) =>
      outcome !== undefined ||
      state.isCommitted === true ||
      evidence?.covers(state) === true ||
      isUnclaimed(state, epoch),
    async work(ownership) {
      const answered = requestIds(ownership)
      if (isParked(ownership.state, ownership.outcome) && !answered.includes(redriveRequest))
        return ownership.giveUp({ state: ownership.state, answered })
      // A message that was parked counts its checks anew.
      const { reason, checks: _, ...unparked } = ownership.state
      let state: HalfState = reason === undefined ? ownership.state : unparked
      let outcome = state.isCommitted ? 'committed' : ownership.outcome
      try {
        outcome ??= evidence?.covers(state)
          ? await evidence.check(ownership, state)
          : await parkUndecided(context, ownership, state, uncoveredReason)
        if (outcome === undefined) return
        if (outcome === 'committed') {
          state = { ...state, isCommitted: true }
          await publish(context, state, true)
        }
      } catch (error) {
        return retryOrPark(context, ownership, state, error)
      }
      const { won } = await ownership.settle(outcome, state)
      if (outcome === 'committed') await evidence?.forget?.(ownership.key.slice(prefix.length))
      else if (won) node.observer.event('halfMessageRolledBack', { name, id: state.id })
    },
  }
}

async function retryOrPark(
  { node, name, to, isRemote }: SenderContext,
  ownership: HalfOwnership,
  before: HalfState,
  error: unknown,
): Promise<void> {
  const { observer, runtime } = node
  const handledRequestIds = requestIds(ownership)
  const { id } = before
  if (before.isCommitted && isPermanent(error)) {
    await ownership.giveUp({
      state: { ...before, reason: errorText(error) },
      answered: handledRequestIds,
    })
    const reason = `${to.name} permanently rejected it`
    observer.event('halfMessageParked', { name, id, to: to.name, reason, ...errorFields(error) })
    node.emit('transactionParked', { name, id, step: 'send' })
    return
  }
  // A delay that the service has asked for counts as no failure.
  const ongoingMs = isRemote ? retryAfterMsOf(error) : 0
  const failures = before.failures + (ongoingMs > 0 ? 0 : 1)
  const pauseMs =
    ongoingMs || backoffMs(retryBackoff, runtime.random, 'half-message-pause', failures)
  const dueInMs = Math.ceil(pauseMs)
  await ownership.giveUp({ state: { ...before, failures }, answered: handledRequestIds, dueInMs })
  observer.event('halfMessageDelayed', { name, id, ...errorFields(error), retryMs: dueInMs })
}

/** The returned function says whether a message has been due for `unclaimedMs` without a new owner. */
function unclaimedTracker({ runtime }: HoldfastNode): (state: HalfState, epoch: number) => boolean {
  const firstSeenMs = new Map<string, number>()
  return ({ id, atMs }, epoch) => {
    const nowMs = runtime.clock.monotonicMs()
    for (const [old, seenMs] of firstSeenMs) {
      if (nowMs - seenMs < 3 * unclaimedMs) break
      firstSeenMs.delete(old)
    }
    const key = `${epoch}/${atMs}/${id}`
    if (!firstSeenMs.has(key) && firstSeenMs.size < unclaimedMax) firstSeenMs.set(key, nowMs)
    return nowMs - (firstSeenMs.get(key) ?? nowMs) >= unclaimedMs
  }
}

/** A `configuration` error is not permanent, because another process may define the destination. */
function isPermanent(error: unknown): boolean {
  if (isHoldfastError(error) && error.code === 'configuration') return false
  return isRefusal(error) || outcomeOf(error) === 'invalid'
}
