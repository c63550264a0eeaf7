/**
 * Saves the last known good list in the background: one save at a time, at most one a second, and always the newest list. A
 * failed save is reported as an event.
 */

import type { Observer } from '../../../core/observability/observer.ts'
import type { RegistryEntry } from '../../../core/ports/registry.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { lastKnownGood, type SavedEndpoints } from './last-known-good.ts'

const saveGapMs = 1_000

export interface LastKnownGoodWriter {
  load(): Promise<SavedEndpoints | undefined>
  /** Returns at once. A newer list replaces one that still waits. */
  save(entries: readonly RegistryEntry[]): void
  /** Saves any pending list at once, and resolves when that is done. */
  idle(): Promise<void>
}

export function lastKnownGoodWriter(
  runtime: Runtime,
  path: string,
  service: string,
  observer: Observer,
  namespace?: string,
): LastKnownGoodWriter {
  const file = lastKnownGood(runtime, path, service, namespace)
  const flushing = new AbortController()
  const saves = trackOutage(
    { runtime, observer },
    {
      task: `saving the endpoints of "${service}"`,
      fields: { service, path },
      failedEvent: 'lastKnownGoodNotSaved',
    },
  )
  let pending: readonly RegistryEntry[] | undefined
  let work: Promise<void> | undefined

  async function saveAll(): Promise<void> {
    while (pending !== undefined) {
      const entries = pending
      pending = undefined
      await file.save(entries).then(saves.recovered, saves.failed)
      if (flushing.signal.aborted) continue
      await sleep(runtime.timers, saveGapMs, { signal: flushing.signal, background: true }).catch(
        () => {},
      )
    }
    work = undefined
  }

  return {
    async load() {
      const saved = await file.load()
      if (!('missing' in saved)) return saved
      if (saved.missing !== 'absent') {
        observer.event('lastKnownGoodUnusable', { service, path, reason: saved.missing })
      }
      return undefined
    },
    save(entries) {
      pending = entries
      work ??= new Promise((resolve) => {
        runtime.tasks.spawn('discovery/save', () => saveAll().finally(resolve))
      })
    },
    async idle() {
      flushing.abort()
      await work
    },
  }
}
