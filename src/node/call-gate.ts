/**
 * Decides which calls a stopping node still admits. Running user code must be able to make further calls, but new requests must
 * be refused, or a busy node would never drain.
 *
 * Only an async context tells the two apart, and before Node 24 it slows down every promise. So calls are marked only once the
 * gate is closing, and it admits every call until the unmarked ones have ended.
 */
import { ClosedError } from '../core/errors/errors.ts'
import type { Timers } from '../core/runtime/clock.ts'
import { type AsyncContext, asyncContext } from '../core/runtime/lifecycle/async-context.ts'
import { notifier } from '../core/runtime/notifier.ts'
import type { CallGate } from '../core/runtime/tasks.ts'

export interface NodeCallGate extends CallGate {
  /** The number of calls that are running. */
  running(): number
  /** Waits for the calls that are running now, and admits all others. Call it once. */
  waitForRunning(waitMs: number): Promise<void>
  /** Stops admitting new calls, and waits until none is running. */
  close(waitMs: number): Promise<void>
  /** Whether calls are running, and a worker has been awaited since the last time that this was asked. */
  needsWorkers(): boolean
  /** Admits all calls again, until the next `close`. */
  reopen(): void
  /** Leaves it to each part to refuse its calls, and drops the async context. */
  release(): void
}

export function createCallGate(timers: Timers): NodeCallGate {
  const ended = notifier(timers)
  /** The running calls, by the phase in which they began. */
  const counts = { open: 0, waiting: 0, closing: 0 }
  let phase: keyof typeof counts = 'open'
  let isOver: (() => boolean) | undefined
  let admitted: AsyncContext<true> | undefined
  let isClosing = false
  let workerWaits = 0
  let hasAwaitedWorker = false

  function endWorkerWait(): void {
    workerWaits -= 1
    hasAwaitedWorker = phase !== 'open'
  }

  const leaveFrom = (began: typeof phase) => (): void => {
    counts[began] -= 1
    if (isOver?.()) ended.notify()
  }
  let leave = leaveFrom(phase)

  async function runPhase(
    next: typeof phase,
    timeoutMs: number,
    until: () => boolean,
  ): Promise<void> {
    phase = next
    leave = leaveFrom(next)
    isOver = until
    ended.clear()
    if (timeoutMs > 0 && !until()) await ended.wait({ timeoutMs })
  }

  const running = (): number => counts.open + counts.waiting + counts.closing

  return {
    running,
    enter(subject) {
      if (isClosing && counts.open + counts.waiting === 0 && !admitted?.getStore()) {
        throw new ClosedError(`the node is stopping, so ${subject} takes no new calls`)
      }
      counts[phase] += 1
      return leave
    },
    awaitWorker() {
      workerWaits += 1
      return endWorkerWait
    },
    needsWorkers() {
      const isAwaited = workerWaits > 0 || hasAwaitedWorker
      hasAwaitedWorker = false
      return isAwaited && running() > 0
    },
    within: (work) => (admitted === undefined ? work() : admitted.run(true, () => work(), true)),
    waitForRunning: (waitMs) => runPhase('waiting', waitMs, () => counts.open === 0),
    async close(waitMs) {
      admitted ??= asyncContext()
      isClosing = true
      await runPhase('closing', waitMs, () => running() === 0)
    },
    reopen() {
      isClosing = false
    },
    release() {
      isClosing = false
      admitted?.disable()
      admitted = undefined
    },
  }
}
