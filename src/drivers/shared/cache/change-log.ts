/**
 * Cache invalidation through a short log of changed keys. Unlike a pub/sub subscriber, a reader that tracks its position can
 * detect missed changes. Notifications only make it poll sooner.
 */

import { isHoldfastError } from '../../../errors.ts'
import type { Timers } from '../../../runtime/clock.ts'
import type { Outage } from '../../../runtime/lifecycle/outage.ts'
import { notifier } from '../../../runtime/notifier.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { answerWithin } from '../answer-within.ts'

export interface Changes {
  readonly position: string
  readonly keys: readonly string[] | 'all'
}

export interface ChangeLog {
  /** Returns `all` and the end of the log if `after` is absent or no longer in the log. */
  changes(space: string, after: string | undefined): Promise<Changes>
  /** @returns a function that stops listening. */
  listen?(space: string, wake: () => void): () => void
}

/** The number of changes that an engine keeps for each space. */
export const changesMax = 1_000
const answerMs = 2_000
/** The pause between polls, so that a busy writer does not cost each watcher a round trip per key. */
const restMs = 5

/** @returns a function that stops listening. */
export function followChangeLog(
  log: ChangeLog,
  options: {
    readonly timers: Timers
    readonly space: string
    readonly everyMs: number
    readonly outage: Outage
  },
  changed: (keys: Changes['keys']) => void,
): () => void {
  const { timers, space, everyMs, outage } = options
  const wakes = notifier(timers)
  const unlisten = log.listen?.(space, wakes.notify)
  let isOver = false
  let position: string | undefined

  function stop(): void {
    isOver = true
    unlisten?.()
    wakes.notify()
  }
  async function look(): Promise<Changes['keys']> {
    try {
      const found = await answerWithin(timers, answerMs, log.changes(space, position), () => {})
      position = found.position
      outage.recovered()
      return found.keys
    } catch (error) {
      if (isHoldfastError(error) && error.code === 'closed') stop()
      if (!isOver) outage.failed(error)
      return 'all'
    }
  }
  async function follow(): Promise<void> {
    while (!isOver) {
      wakes.clear()
      const keys = await look()
      if (isOver) return
      if (keys === 'all' || keys.length > 0) {
        changed(keys)
        await sleep(timers, restMs, { background: true })
      }
      await wakes.wait({ timeoutMs: everyMs, background: true })
    }
  }
  void follow()
  return stop
}
