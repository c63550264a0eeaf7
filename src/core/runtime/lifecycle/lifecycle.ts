/**
 * The lifecycle of a part: its signal, its `stop` and its disposal. A part stops once, in this order: `stopping` aborts,
 * `drain` runs, `signal` aborts, `close` runs.
 */
import { ClosedError } from '../../errors/errors.ts'
import { drainMsOf } from '../../options/arguments.ts'
import type { Running } from '../../ports/node.ts'
import { sharedAbortController } from './shared-signal.ts'

export interface LifecycleSteps {
  /** Waits up to `drainMs` for work in flight. Without it, `signal` aborts within the call of `stop`. */
  drain?(drainMs: number, reason: Error): unknown
  /** Releases resources, also if `drain` has failed. */
  close?(reason: Error, drainMs: number): unknown
}

export interface Lifecycle {
  /** Spread it into the part: `{ ...lifecycle.running, send, start }`. Its signal is `signal`. */
  readonly running: Running
  /** Aborts when `stop` is called: take no new work. */
  readonly stopping: AbortSignal
  /** Aborts after the drain: abandon the work in flight. */
  readonly signal: AbortSignal
  /** Stops the part from within, with the reason that its signals then carry. */
  end(reason: Error, drainMs?: number): Promise<void>
}

/** @param subject for the `ClosedError` that is the reason of the signals: `queue "orders"`. */
export function createLifecycle(subject: string, steps: LifecycleSteps = {}): Lifecycle {
  const stopped = sharedAbortController()
  const stopping = steps.drain === undefined ? stopped : sharedAbortController()
  let ended: Promise<void> | undefined

  async function shutDown(reason: Error, drainMs: number): Promise<void> {
    stopping.abort(reason)
    try {
      if (steps.drain !== undefined) await steps.drain(drainMs, reason)
    } finally {
      stopped.abort(reason)
      await steps.close?.(reason, drainMs)
    }
  }

  function end(reason: Error, drainMs = 0): Promise<void> {
    if (ended !== undefined) return ended
    // Set `ended` first, because an abort listener may call `stop` again.
    let resolveEnded = (_: Promise<void>): void => {}
    ended = new Promise((resolve) => {
      resolveEnded = resolve
    })
    resolveEnded(shutDown(reason, drainMs))
    return ended
  }

  const stop: Running['stop'] = async (options) => {
    const drainMs = drainMsOf(options)
    await (ended ?? end(new ClosedError(`${subject} was stopped`), drainMs))
  }
  return {
    running: { signal: stopped.signal, stop, [Symbol.asyncDispose]: () => stop() },
    stopping: stopping.signal,
    signal: stopped.signal,
    end,
  }
}
