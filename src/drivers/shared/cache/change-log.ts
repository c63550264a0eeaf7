/**
 * Cache invalidation through a short log of changed keys. Unlike a pub/sub subscriber, a reader that tracks its position can
 * detect missed changes. Notifications only make it poll sooner.
 */

import { isHoldfastError } from '../../../core/errors/errors.ts'
import type { CacheChanges, CachePolls } from '../../../core/ports/data/cache-store.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { awaitResponse } from '../response-timeout.ts'

export type Changes = CacheChanges

export interface ChangeLog {
  /** Returns `all` and the end of the log if `after` is absent or no longer in the log. */
  changes(space: string, after: string | undefined): Promise<Changes>
  /** @returns a function that stops listening. */
  listen?(space: string, wake: () => void): () => void
}

/** The number of changes that an engine keeps for each space. Must agree with the released SQL of Postgres. */
export const changesMax = 1_000
/** How many recent changes a watcher can catch up with, on an engine that logs each write separately. */
export const burstChangesMax = 50_000
const responseTimeoutMs = 2_000
/** After this many failed polls in a row a watcher starts again, because its backlog may be too large to read in time. */
const failuresMax = 5
/** The pause between polls, so that a busy writer does not cost each watcher a round trip per key. */
const pollGapMs = 5

/** @returns a function that stops listening. */
export function followChangeLog(
  log: ChangeLog,
  options: {
    readonly timers: Timers
    readonly space: string
    readonly everyMs: number
    readonly outage: Outage
    readonly polls?: CachePolls | undefined
  },
  onChange: (keys: Changes['keys']) => void,
): () => void {
  const { timers, space, everyMs, outage, polls } = options
  const wakes = notifier(timers)
  const unlisten = log.listen?.(space, wakes.notify)
  let isStopped = false
  let failures = 0
  let position: string | undefined

  function stop(): void {
    isStopped = true
    unlisten?.()
    wakes.notify()
  }
  async function poll(): Promise<Changes['keys'] | undefined> {
    try {
      const changes = await awaitResponse(
        timers,
        responseTimeoutMs,
        log.changes(space, position),
        () => {},
      )
      position = changes.position
      failures = 0
      outage.recovered()
      return changes.keys
    } catch (error) {
      if (isHoldfastError(error) && error.code === 'closed') stop()
      if (!isStopped) outage.failed(error)
      failures += 1
      if (failures >= failuresMax) position = undefined
      return polls ? undefined : 'all'
    }
  }
  async function follow(): Promise<void> {
    while (!isStopped) {
      wakes.clear()
      polls?.began()
      const keys = await poll()
      if (isStopped) return
      const isIdle = keys !== 'all' && keys?.length === 0
      if (keys === undefined) polls?.failed()
      else {
        if (!isIdle) onChange(keys)
        polls?.succeeded()
      }
      if (!isIdle) await sleep(timers, pollGapMs, { background: true })
      await wakes.wait({ timeoutMs: everyMs, background: true })
    }
  }
  void follow()
  return stop
}
