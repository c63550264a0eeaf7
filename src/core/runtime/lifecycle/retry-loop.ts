/**
 * The retry loops of background work. They back off exponentially, and cannot be used without an `Outage`, so none
 * retries silently.
 */
import { CancelledError } from '../../errors/errors.ts'
import { type Backoff, backoffMs } from '../backoff.ts'
import type { Notifier } from '../notifier.ts'
import type { Runtime } from '../runtime.ts'
import { sleep } from '../sleep.ts'
import type { Outage } from './outage.ts'

export interface RetryOptions {
  readonly outage: Outage
  /** Ends the loop. An attempt that is running is awaited. */
  readonly signal: AbortSignal
  readonly backoff: Backoff
  /** Labels the random draws of the jitter: it is part of every recorded simulation. */
  readonly stream: string
  /** Errors that another attempt cannot fix: the loop throws them. Default: none. */
  isFinal?(error: unknown): boolean
  /** The least pause before the next attempt, such as a server's `Retry-After`. Default: none. */
  readonly pauseMinMs?: (() => number) | undefined
  /** The pauses alone do not keep the process alive. Default `false`. */
  readonly background?: boolean
  /** An attempt may take any time, for example because it runs user code. The caller must then watch its engine calls itself. */
  readonly isLongRunning?: boolean
}

export interface RepeatOptions extends RetryOptions {
  /** Ends the pause after a successful step early. */
  readonly wake?: Notifier
}

type LoopRuntime = Pick<Runtime, 'timers' | 'random'>

/**
 * Calls `attempt` until it succeeds.
 * @throws {CancelledError} the signal aborted; its cause is the last failure, whose outcome may be unknown.
 */
export async function retryUntilDone<Result>(
  { timers, random }: LoopRuntime,
  options: RetryOptions,
  attempt: (failures: number) => Promise<Result>,
): Promise<Result> {
  const { outage, signal, backoff, stream, background = false } = options
  let cause: unknown
  for (let failures = 0; !signal.aborted;) {
    try {
      const call = attempt(failures)
      const result = await (options.isLongRunning ? call : outage.watch(call))
      outage.recovered()
      return result
    } catch (error) {
      if (options.isFinal?.(error)) throw error
      cause = error
      if (signal.aborted) break
      failures += 1
      const retryMs = Math.max(
        backoffMs(backoff, random, stream, failures),
        options.pauseMinMs?.() ?? 0,
      )
      outage.failed(error, { retryMs: Math.round(retryMs) })
      await sleep(timers, retryMs, { signal, background }).catch(ignoreAbort)
    }
  }
  throw new CancelledError('stopped before an attempt succeeded', { cause: cause ?? signal.reason })
}

/**
 * Calls `step` until the signal aborts, and retries it when it fails. Rejects only with an error that `isFinal`.
 * @param step returns the pause before the next step in milliseconds: 0 for none, `Infinity` to wait for `wake`.
 */
export async function repeatUntilStopped(
  runtime: LoopRuntime,
  options: RepeatOptions,
  step: () => Promise<number>,
): Promise<void> {
  const { signal, wake, background = false } = options
  while (!signal.aborted) {
    wake?.clear()
    let pauseMs: number
    try {
      pauseMs = await retryUntilDone(runtime, options, step)
    } catch (error) {
      if (signal.aborted) return
      throw error
    }
    if (pauseMs <= 0) continue
    if (wake === undefined) {
      await sleep(runtime.timers, pauseMs, { signal, background }).catch(ignoreAbort)
    } else {
      const limit = Number.isFinite(pauseMs) ? { timeoutMs: pauseMs } : {}
      await wake.wait({ ...limit, signal, background })
    }
  }
}

/** A pause fails only when its signal aborts, and the loop checks that. */
function ignoreAbort(): void {}
