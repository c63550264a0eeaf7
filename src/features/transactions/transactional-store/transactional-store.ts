/**
 * A transactional key-value store: transactions over many keys, under the concurrency control that you name.
 *
 * Guaranteed: a transaction takes effect as a whole or not at all; all are strictly serializable, unless the control is
 * snapshot isolation; one that returned is as durable as the records beneath.
 * Not guaranteed: that the work runs once, nor speed with several processes. Each has all data in memory, and reads it
 * again after another one has written. See docs/internals/design/transactions.md.
 */

import {
  CancelledError,
  ClosedError,
  DeadlineExceededError,
  LimitExceededError,
  type Refusal,
} from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireInteger,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part, Waiting } from '../../../core/ports/node.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { onAbort } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { retryConflicts } from '../isolation/conflict-retry.ts'
import { runOptionNames } from '../steps/transaction-options.ts'
import { type ConcurrencyControl, isConflict } from './scheduler.ts'
import { runStoreAttempt, type StoreTransaction } from './store-attempt.ts'
import { createStoreOpener } from './store-opener.ts'

export interface TransactionalStoreOptions {
  /** `twoPhaseLocking()`, `timestampOrdering()`, `optimistic()` or `mvcc()`. What is stored is the same for all. */
  readonly control: ConcurrencyControl
  /**
   * Attempts before `run` throws `busy`, the first included. 1 to 1_000.
   * @defaultValue 20
   */
  readonly attemptsMax?: number
  /**
   * Time limit of all attempts together, including waits for locks. 1 to 86_400_000.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number
}

export interface TransactionalStore<Value> {
  /**
   * Runs the work, and again after a conflict: it must have no effect but on `tx`. An error or a refusal rolls back and
   * is thrown.
   * @throws {StoreBusyError} `attemptsMax` conflicts. @throws {OutcomeUnknownError} the commit got no answer.
   */
  run<Result>(
    work: (tx: StoreTransaction<Value>) => Result | Refusal | Promise<Result | Refusal>,
    options?: Waiting,
  ): Promise<Result>
}

const names = optionNames<TransactionalStoreOptions>(
  { control: true, attemptsMax: true, timeoutMs: true },
  { isolation: 'control', retries: 'attemptsMax' },
)
const runningMax = 1_000
/** To prevent starvation, a transaction runs alone from this attempt on. */
const exclusiveFromAttempt = 4
/** Other processes wait this long, and twice its longest attempt, for a transaction that has reserved the log. */
const reserveMsMin = 1_000

/**
 * Defines a key-value store with atomic transactions over many keys (experimental). It holds all data in memory, and is
 * meant for one process. The work is retried after a conflict, so it must change nothing outside `tx`.
 *
 * @example
 * const seats = transactionalStore<string>(node, 'seats', { control: mvcc() })
 * await seats.run(async (tx) => {
 *   if ((await tx.get('12a')) === undefined) await tx.set('12a', 'ada')
 * })
 */
export function transactionalStore<Value = unknown>(
  node: HoldfastNode,
  name: string,
  options: TransactionalStoreOptions,
): TransactionalStore<Value> {
  requireNode(node)
  requireText('name of the store', name, 90)
  const suffix = `of the store "${name}"`
  requireObject(`options ${suffix}`, options, ['control'])
  const { control, attemptsMax = 20, timeoutMs = 30_000 } = options
  requireFunction(`control.scheduler ${suffix}`, control?.scheduler)
  checkOptionNames(node, `store "${name}"`, options, names)
  requireInteger(`attemptsMax ${suffix}`, attemptsMax, 1, 1_000)
  requireInteger(`timeoutMs ${suffix}`, timeoutMs, 1, 86_400_000)
  const settings = { control, attemptsMax, timeoutMs }
  return node.part('transactional-store', name, settings, () =>
    createStore<Value>(node, name, settings),
  )
}

function createStore<Value>(
  node: HoldfastNode,
  name: string,
  { control, attemptsMax, timeoutMs }: Required<TransactionalStoreOptions>,
): TransactionalStore<Value> & Part {
  const calls = trackCalls(node, `the store "${name}"`)
  const lifecycle = createLifecycle(`the store "${name}"`, { drain: calls.drain })
  const runSubject = `run() of store "${name}"`
  const opener = createStoreOpener(node, name, control, lifecycle.signal)
  /** Settles when all transactions that must run alone have ended. */
  let starving: Promise<unknown> = Promise.resolve()
  let started = 0

  async function run<Result>(
    work: (tx: StoreTransaction<Value>) => unknown,
    options?: Waiting,
  ): Promise<Result> {
    requireFunction('work', work)
    requireOptions('options', options)
    checkOptionNames(node, runSubject, options, runOptionNames)
    if (lifecycle.stopping.aborted) throw new ClosedError(`the store "${name}" was stopped`)
    if (calls.count > runningMax)
      throw new LimitExceededError(`${runningMax} transactions run on the store "${name}"`)
    started += 1
    const startOrder = started
    const signal = options?.signal
    const { interrupted, interrupt, clear } = createInterruption(node, timeoutMs, signal)
    const retry = {
      name,
      attemptsMax,
      signal,
      isConflict,
    }
    const { clock } = node.runtime
    const progress = { isWanted: true, hasReserved: false, longestMs: 0, openings: opener.openings }
    const ended: Promise<unknown> = retryConflicts(node, retry, async (attempt) => {
      const admission = attempt > exclusiveFromAttempt ? Promise.resolve() : starving
      if (attempt === exclusiveFromAttempt)
        starving = Promise.allSettled([admission, ended]).then(() => {})
      await Promise.race([interrupted, admission])
      // More than the first opening means that another process writes.
      if (attempt >= exclusiveFromAttempt && opener.openings > progress.openings + 1) {
        progress.hasReserved = true
        const forMs = Math.min(timeoutMs, reserveMsMin + 2 * Math.ceil(progress.longestMs))
        await Promise.race([interrupted, opener.reserve(forMs, () => progress.isWanted)])
      }
      const startedMs = clock.monotonicMs()
      try {
        const store = await opener.opened(interrupted)
        return await runStoreAttempt(store, startOrder, work, { interrupted })
      } finally {
        progress.longestMs = Math.max(progress.longestMs, clock.monotonicMs() - startedMs)
      }
    }).finally(() => {
      progress.isWanted = false
      return progress.hasReserved
        ? settledWithin(node.runtime.timers, reserveMsMin, opener.release())
        : undefined
    })
    const unlisten = onAbort(lifecycle.signal, () => interrupt(lifecycle.signal.reason))
    try {
      return (await ended) as Result
    } finally {
      unlisten()
      clear()
    }
  }

  return { ...lifecycle.running, run: (work, options) => calls.run(() => run(work, options)) }
}

function createInterruption(
  node: HoldfastNode,
  timeoutMs: number,
  signal: AbortSignal | undefined,
) {
  const { promise: interrupted, reject: interrupt } = Promise.withResolvers<never>()
  interrupted.catch(() => {}) // between two attempts nobody listens
  const timer = node.runtime.timers.schedule(timeoutMs, () =>
    interrupt(new DeadlineExceededError('not-applied', `not committed within ${timeoutMs} ms`)),
  )
  const abort = (): void =>
    interrupt(new CancelledError('aborted before its commit', { cause: signal?.reason }))
  signal?.addEventListener('abort', abort)
  function clear(): void {
    timer.cancel()
    signal?.removeEventListener('abort', abort)
  }
  return { interrupted, interrupt, clear }
}
