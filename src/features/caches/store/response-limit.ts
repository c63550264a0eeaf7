/**
 * The time limit of the calls to a cache's store. In a burst, calls wait in this process for a batch or a connection, which
 * says nothing about the server. So the limit is extended while other late calls are being answered.
 */
import { DeadlineExceededError } from '../../../core/errors/errors.ts'
import type { CacheStore } from '../../../core/ports/data/cache-store.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { createDeadline, createDeadlines } from '../../../core/runtime/lifecycle/deadlines.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { scheduleTimeout } from '../../../core/runtime/sleep.ts'

/** @throws {DeadlineExceededError} with the outcome `unknown`. */
export type ResponseLimit = <Result>(store: CacheStore, call: Promise<Result>) => Promise<Result>

/** A call is late after one period, and ends after two to ten. */
const periodsMax = 10
/** Counted for each store, because the caches of a node share its queues. */
const lateAnswers = new WeakMap<CacheStore, number>()

export function createResponseLimit({ clock, timers }: Runtime, timeoutMs: number): ResponseLimit {
  const deadlines = createDeadlines(clock, timers, { keepsAlive: true, areFixed: true })
  const periodMs = timeoutMs / 2

  function whenStalled(store: CacheStore, reject: (error: Error) => void): Timer {
    let timer: Timer
    function wait(periods: number): void {
      const answers = lateAnswers.get(store)
      timer = scheduleTimeout(timers, periodMs, () => {
        if (periods < periodsMax && lateAnswers.get(store) !== answers) return wait(periods + 1)
        const message = `no answer within ${Math.round(periods * periodMs)} ms`
        reject(new DeadlineExceededError('unknown', message, { details: { timeoutMs } }))
      })
    }
    wait(2)
    return { cancel: () => timer.cancel() }
  }

  return (store, call) =>
    new Promise((resolve, reject) => {
      let late: Timer | undefined
      const deadline = createDeadline(clock.monotonicMs() + periodMs, () => {
        deadlines.remove(deadline)
        late = whenStalled(store, reject)
      })
      deadlines.add(deadline)
      const end = (): void => (late ? late.cancel() : deadlines.remove(deadline))
      Promise.resolve(call).then(
        (result) => {
          end()
          if (late) lateAnswers.set(store, (lateAnswers.get(store) ?? 0) + 1)
          resolve(result)
        },
        (error: unknown) => {
          end()
          reject(error)
        },
      )
    })
}
