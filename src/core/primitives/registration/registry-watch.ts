/**
 * Watches a prefix in the registry until it is closed, and tracks whether the registry is available and how stale the data is.
 */

import { errorText } from '../../errors/describe-error.ts'
import { ClosedError } from '../../errors/errors.ts'
import { silentObserver } from '../../observability/observer.ts'
import type { Registry } from '../../ports/registry.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import {
  type OutageContext,
  type OutageOptions,
  trackOutage,
} from '../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { RegistryUpdate } from './membership-list.ts'

export interface RegistryWatchOptions {
  readonly prefix: string
  /** Where outages and recoveries are reported, and under which names. */
  readonly report?: Pick<OutageContext, 'observer'> & Omit<OutageOptions, 'signal'>
  onUpdate(update: RegistryUpdate): void
  /** Called once for each outage of the registry. */
  silent?(reason: string): void
  /** How soon a silent registry must be noticed. Default: at the driver's timeout. */
  readonly silentAfterMs?: number
  /** Called when the registry rejects the watch, for example because its tables are missing. The watch is retried. */
  onRejected?(): void
  /** Whether a rejection only means that nothing has registered yet, and so is no failure. */
  isUnused?(error: unknown): boolean
}

export interface RegistryWatch {
  /** `starting` until the first update, and `silent` while the registry is unavailable after that. */
  readonly state: 'starting' | 'live' | 'silent'
  /** The monotonic time when the data was last current: now while the watch is live, and `-Infinity` before the first update. */
  syncedAtMs(): number
  /** Safe to repeat. */
  close(): Promise<void>
}

const retryBackoff = { baseMs: 200, capMs: 5_000, jitter: 'equal' } as const

export function watchRegistry(
  runtime: Runtime,
  registry: Pick<Registry, 'watch'>,
  { prefix, report, onUpdate, silent, silentAfterMs, onRejected, isUnused }: RegistryWatchOptions,
): RegistryWatch {
  const { clock, timers, random, tasks } = runtime
  const closing = new AbortController()
  const observer = report?.observer ?? silentObserver
  const health = trackOutage(
    { runtime, observer },
    { task: prefix, ...report, signal: closing.signal },
  )
  let onFirstResponse = (): void => {}
  void health.watch(
    new Promise<void>((resolve) => {
      onFirstResponse = resolve
    }),
  )
  let state: RegistryWatch['state'] = 'starting'
  let syncedAtMs = Number.NEGATIVE_INFINITY

  function onFailure(reason: unknown): void {
    onFirstResponse()
    health.failed(reason)
    if (state !== 'live' || closing.signal.aborted) return
    syncedAtMs = clock.monotonicMs()
    state = 'silent'
    silent?.(errorText(reason))
  }

  /** Restarts the watch if it ends or fails before it is closed. */
  async function follow(): Promise<void> {
    for (let failures = 1; !closing.signal.aborted; failures++) {
      try {
        for await (const update of registry.watch(prefix, closing.signal, silentAfterMs)) {
          if (closing.signal.aborted) return
          if (update.kind === 'silence') {
            onFailure('the registry is silent')
            continue
          }
          failures = 1
          state = 'live'
          onFirstResponse()
          onUpdate(update)
          health.recovered()
        }
        onFailure('the watch ended')
      } catch (error) {
        if (isUnused?.(error)) onFirstResponse()
        else onFailure(error)
        onRejected?.()
      }
      const pauseMs = backoffMs(retryBackoff, random, 'registry-watch-backoff', failures)
      await sleep(timers, pauseMs, { signal: closing.signal, background: true }).catch(() => {})
    }
  }

  const done = new Promise<void>((resolve) => {
    tasks.spawn(`watch of ${prefix}`, () => follow().finally(resolve))
  })

  return {
    get state() {
      return state
    },
    syncedAtMs: () => (state === 'live' ? clock.monotonicMs() : syncedAtMs),
    close() {
      closing.abort(new ClosedError(`the watch of "${prefix}" was closed`))
      return done
    },
  }
}
