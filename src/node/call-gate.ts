/**
 * Decides which calls a stopping node still admits. Running user code must be able to make further calls, but new requests must
 * be refused, or a busy node would never drain.
 *
 * Only an async context tells the two apart, and entering one would cost every call of a running node. So calls are marked only
 * once the gate is closing, and it admits every call until the unmarked ones have ended.
 *
 * `shutDown` takes the gate through these phases. Each call is counted under the phase in which it began.
 *
 *   open      The node runs.
 *   waiting   `waitForRunning`, then `waitForAwaitedWork`. The gate waits for the calls of `open`, and still admits all calls.
 *   closing   `close`. New calls are marked. Once those of the earlier phases have ended, only calls within a marked one enter.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { ClosedError } from '../core/errors/errors.ts'
import type { Timers } from '../core/runtime/clock.ts'
import { notifier } from '../core/runtime/notifier.ts'
import type { CallGate } from '../core/runtime/tasks.ts'

export interface NodeCallGate extends CallGate {
  /** The number of calls that are running. */
  running(): number
  /** Waits for the calls that are running now, and admits all others. Call it once. */
  waitForRunning(waitMs: number): Promise<void>
  /** After `waitForRunning`: waits while calls are running and a worker is awaited. It admits all calls. */
  waitForAwaitedWork(remainingMs: () => number): Promise<void>
  /** Stops admitting new calls, and waits until none is running. */
  close(waitMs: number): Promise<void>
  /** Leaves it to each part to refuse its calls. */
  release(): void
}

/** The workers stay at least this long after a wait for them has ended, because the same call may begin another. */
const workerLingerMs = 500

export function createCallGate(timers: Timers): NodeCallGate {
  const ended = notifier(timers)
  /** The running calls, by the phase in which they began. */
  const counts = { open: 0, waiting: 0, closing: 0 }
  let phase: keyof typeof counts = 'open'
  /** The condition that ends the current wait of the shutdown. */
  let isWaitOver: (() => boolean) | undefined
  /** Set within the calls that have entered since `close`. */
  let marked: AsyncLocalStorage<true> | undefined
  /** How many calls are waiting for a worker, as for the outcome of a saga. */
  let workerWaits = 0
  /** Such a wait has ended during the shutdown, since `waitForAwaitedWork` last looked. */
  let hasAwaitedWorker = false
  let isWaitingForWorkers = false

  /** The workers stay only for the calls that began before the shutdown. New calls could otherwise keep them for ever. */
  const refusesWorkerWaits = (): boolean => isWaitingForWorkers && counts.open === 0

  function endWorkerWait(): void {
    workerWaits -= 1
    hasAwaitedWorker = phase !== 'open'
    if (isWaitOver?.()) ended.notify()
  }

  const leaveFrom = (began: typeof phase) => (): void => {
    counts[began] -= 1
    if (isWaitOver?.()) ended.notify()
  }
  // All calls of a phase share this function, so that entering allocates nothing.
  let leave = leaveFrom(phase)

  async function runPhase(
    next: typeof phase,
    timeoutMs: number,
    until: () => boolean,
  ): Promise<void> {
    phase = next
    leave = leaveFrom(next)
    isWaitOver = until
    ended.clear()
    if (timeoutMs > 0 && !until()) await ended.wait({ timeoutMs })
  }

  const running = (): number => counts.open + counts.waiting + counts.closing

  return {
    running,
    enter(subject) {
      const areAllMarked = counts.open + counts.waiting === 0
      if (marked !== undefined && areAllMarked && !marked.getStore()) {
        throw new ClosedError(`the node is stopping, so ${subject} takes no new calls`)
      }
      counts[phase] += 1
      return leave
    },
    awaitWorker() {
      if (refusesWorkerWaits()) return undefined
      workerWaits += 1
      return endWorkerWait
    },
    within: (work) => (marked === undefined ? work() : marked.run(true, work)),
    waitForRunning: (waitMs) => runPhase('waiting', waitMs, () => counts.open === 0),
    async waitForAwaitedWork(remainingMs) {
      const isDone = (): boolean => running() === 0 || workerWaits + counts.open === 0
      isWaitingForWorkers = true
      const needsWorkers = (): boolean => workerWaits > 0 || hasAwaitedWorker
      while (remainingMs() > 0 && !isDone() && needsWorkers()) {
        hasAwaitedWorker = false
        await runPhase('waiting', Math.min(remainingMs(), workerLingerMs), isDone)
      }
    },
    async close(waitMs) {
      marked = new AsyncLocalStorage()
      await runPhase('closing', waitMs, () => running() === 0)
    },
    release() {
      marked = undefined
    },
  }
}
