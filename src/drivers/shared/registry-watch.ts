/**
 * A registry watch for engines that do not report what has changed. It lists the entries on each notification and
 * periodically, and yields the difference. Changes made while the reader is busy are merged.
 */
import { outcomeOf } from '../../core/errors/errors.ts'
import type { RegistryEntry, RegistryNews } from '../../core/ports/registry.ts'
import { alignedDelayMs } from '../../core/primitives/calls/shared-polls.ts'
import { withJitterMs } from '../../core/runtime/backoff.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { onAbort } from '../../core/runtime/lifecycle/shared-signal.ts'
import { notifier } from '../../core/runtime/notifier.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { scheduleTimeout } from '../../core/runtime/sleep.ts'

export interface RegistryWatchOptions {
  /** @throws if the engine is unreachable. */
  poll(): Promise<readonly RegistryEntry[]>
  /** @returns a function that unsubscribes. */
  subscribe(changed: () => void): () => void
  /** The poll interval. It is needed because sessions expire without a notification. */
  readonly everyMs: number
  /** Whether polls that begin together share a round trip. */
  readonly isShared?: boolean
  readonly signal: AbortSignal
  /** Caps `everyMs`. A poll that takes longer is reported as `silence`, and goes on. */
  readonly silentAfterMs?: number | undefined
}

const retryMs = 200

export async function* watchRegistry(
  { clock, random, timers }: Pick<Runtime, 'clock' | 'random' | 'timers'>,
  { poll, subscribe, everyMs, isShared, signal, silentAfterMs }: RegistryWatchOptions,
): AsyncGenerator<RegistryNews> {
  const changed = notifier(timers)
  const stop = subscribe(changed.notify)
  const intervalMs = Math.min(everyMs, silentAfterMs ?? everyMs)
  const untilPollMs = (): number =>
    isShared
      ? alignedDelayMs(clock.monotonicMs(), intervalMs)
      : withJitterMs(intervalMs, 0.2, random, 'registry-watch')
  let previous: ReadonlyMap<string, RegistryEntry> | undefined
  let isUnreachable = false
  try {
    while (!signal.aborted) {
      changed.clear()
      const polling = poll().catch(rethrowIfPermanent)
      if (previous && silentAfterMs && (await isLate(timers, polling, silentAfterMs, signal))) {
        yield { kind: 'silence' }
        isUnreachable = true
        previous = undefined
      }
      const entries = await polling
      if (signal.aborted) return
      if (entries === undefined) {
        if (!isUnreachable) yield { kind: 'silence' }
        isUnreachable = true
        previous = undefined
      } else {
        isUnreachable = false
        const update = diffEntries(previous, entries)
        previous = new Map(entries.map((entry) => [entry.key, entry]))
        if (update) yield update
      }
      const timeoutMs = isUnreachable ? retryMs : untilPollMs()
      await changed.wait({ timeoutMs, signal, background: true })
    }
  } finally {
    stop()
  }
}

/** Resolves to `false` as soon as the call has settled or the signal has aborted. */
export function isLate(
  timers: Timers,
  call: Promise<unknown>,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = scheduleTimeout(timers, timeoutMs, () => end(true), { background: true })
    const onSettled = (): void => end(false)
    const unlisten = onAbort(signal, onSettled)
    function end(result: boolean): void {
      timer.cancel()
      unlisten()
      resolve(result)
    }
    call.then(onSettled, onSettled)
  })
}

/** The reader gets an outage as `silence` and reports it. A permanent error would recur on every poll. */
function rethrowIfPermanent(error: unknown): undefined {
  const { code } = Object(error) as { code?: string }
  if (outcomeOf(error) === 'invalid' || code === 'closed') throw error
}

function diffEntries(
  previous: ReadonlyMap<string, RegistryEntry> | undefined,
  entries: readonly RegistryEntry[],
): RegistryNews | undefined {
  if (previous === undefined) return { kind: 'snapshot', entries }
  const put = entries.filter(({ key, value, incarnation }) => {
    const before = previous.get(key)
    return before?.value !== value || before.incarnation !== incarnation
  })
  const present = new Set(entries.map(({ key }) => key))
  const gone = [...previous.keys()].filter((key) => !present.has(key))
  return put.length + gone.length === 0 ? undefined : { kind: 'changes', put, gone }
}
