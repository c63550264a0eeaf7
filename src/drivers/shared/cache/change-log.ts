/**
 * Cache invalidation through a short log of changed keys. Unlike a pub/sub subscriber, a reader that tracks its position can
 * detect missed changes. Notifications only make it poll sooner.
 */

import { isHoldfastError } from '../../../core/errors/errors.ts'
import type { CacheChanges, CachePolls } from '../../../core/ports/data/cache-store.ts'
import { alignedDelayMs } from '../../../core/primitives/calls/shared-polls.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { awaitResponse } from '../response-timeout.ts'

export type Changes = CacheChanges

export interface ChangeLog {
  /** Returns `all` and the end of the log if `after` is absent or no longer in the log. */
  changes(space: string, after: string | undefined): Promise<Changes>
  /** Reads the end of the log, in one round trip with the polls of other spaces. It may wait a few milliseconds for them. */
  pollPosition?(space: string): Promise<string | null | undefined>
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
    readonly runtime: Pick<Runtime, 'clock' | 'timers'>
    readonly space: string
    readonly everyMs: number
    readonly outage: Outage
    readonly polls?: CachePolls | undefined
  },
  onChange: (keys: Changes['keys']) => void,
): () => void {
  const { clock, timers } = options.runtime
  const { space, everyMs, outage, polls } = options
  const wakes = notifier(timers)
  let expectsChanges = false
  const unlisten = log.listen?.(space, () => {
    expectsChanges = true
    wakes.notify()
  })
  let isStopped = false
  let failures = 0
  let position: string | undefined

  function stop(): void {
    isStopped = true
    unlisten?.()
    wakes.notify()
  }
  async function readChanges(): Promise<Changes> {
    const mayBeUnchanged = log.pollPosition !== undefined && !expectsChanges
    expectsChanges = false
    if (mayBeUnchanged && position !== undefined && (await log.pollPosition?.(space)) === position)
      return { position, keys: [] }
    return log.changes(space, position)
  }
  /**
   * @returns The changed keys. After a failure, `polls` is told if there is one (`undefined`), and otherwise all keys
   * count as changed.
   */
  async function poll(): Promise<Changes['keys'] | undefined> {
    try {
      const changes = await awaitResponse(timers, responseTimeoutMs, readChanges(), () => {})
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
      const timeoutMs = log.pollPosition ? alignedDelayMs(clock.monotonicMs(), everyMs) : everyMs
      await wakes.wait({ timeoutMs, background: true })
    }
  }
  void follow()
  return stop
}
