/**
 * Cache warm-up: reads a list of keys at a pace, so that a cold cache does not send all its loads at once.
 */
import { requireInteger, requireOptions } from '../../core/options/arguments.ts'
import type { Waiting } from '../../core/ports/node.ts'
import { anySignal } from '../../core/runtime/lifecycle/shared-signal.ts'
import { abortedWaitError, untilAborted } from '../../core/runtime/lifecycle/until-aborted.ts'
import { notifier } from '../../core/runtime/notifier.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'

export interface WarmOptions extends Waiting {
  /**
   * The number of keys to load in each `everyMs`, 1 to 1_000_000. Set both or neither.
   * @defaultValue as fast as `concurrency` allows
   */
  readonly count?: number
  /** The interval for `count`, 1 to 3_600_000. */
  readonly everyMs?: number
}

export interface WarmUp {
  readonly runtime: Runtime
  readonly concurrency: number
  readonly keys: readonly string[]
  readonly stopping: AbortSignal
  /** The most keys for one `read`. */
  readonly pageSize: number
  read(keys: readonly string[]): Promise<unknown>
}

/** Stops at the first failure and throws it. */
export async function warmUp(
  { runtime, concurrency, keys, stopping, pageSize, read }: WarmUp,
  options: WarmOptions = {},
): Promise<void> {
  requireOptions('options of warm', options)
  const { count = keys.length, everyMs = 0, signal } = options
  if (options.count !== undefined || options.everyMs !== undefined) {
    requireInteger('count', options.count as number, 1, 1_000_000)
    requireInteger('everyMs', options.everyMs as number, 1, 3_600_000)
  }
  const ended = signal ? anySignal([signal, stopping]) : stopping
  let nextMs = 0
  for (let from = 0; from < keys.length; from += count) {
    const waitMs = nextMs - runtime.clock.monotonicMs()
    if (waitMs > 0) await notifier(runtime.timers).wait({ timeoutMs: waitMs, signal: ended })
    if (signal?.aborted) throw abortedWaitError(signal)
    nextMs = runtime.clock.monotonicMs() + everyMs
    const remaining = keys.slice(from, from + count).reverse()
    const workers = Array.from({ length: Math.min(concurrency, remaining.length) }, async () => {
      while (remaining.length > 0) await read(remaining.splice(-pageSize).reverse())
    })
    await untilAborted(Promise.all(workers), signal).finally(() => remaining.splice(0))
  }
}
