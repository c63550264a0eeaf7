/**
 * Wakes the waiters of leases. Each listens on the topic of its own attempt, so that a release wakes only one process. A woken
 * waiter has a turn: a short time in which it must retry. The waker checks again when that time is over, because the waiter
 * may be dead.
 */
import { isHoldfastError } from '../../../core/errors/errors.ts'
import type { LeaseRequest } from '../../../core/ports/lease-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile, SqlResult } from '../../../core/runtime/sql.ts'
import {
  beginTurns,
  deleteDeadWaiters,
  probeWaiters,
  selectPendingTurn,
} from './lease-statements.ts'

export interface LeaseWaiters {
  /** Starts listening for this attempt's wake-ups, if the request wants to join the wait queue. */
  add(request: LeaseRequest): void
  isWaiting(attemptId: string): boolean
  /** Stops listening, because the attempt has its lease or was withdrawn. */
  remove(attemptId: string): void
  /** Wakes the waiters in a result of `beginTurns`. */
  wake(turns: SqlResult | undefined): void
}

interface Waiter {
  wake(): void
  stopListening(): void
}

/** The most notifications that one batch can carry. */
const notificationsMax = 64

const topicOf = (attemptId: string): string => `lease-turn:${attemptId}`

export function createLeaseWaiters(
  file: SqlFile,
  { clock, timers, tasks }: Pick<Runtime, 'clock' | 'timers' | 'tasks'>,
): LeaseWaiters {
  const waiters = new Map<string, Waiter>()
  /** The keys for which this process has woken a waiter and scheduled a check. */
  const watched = new Set<string>()

  /** Wake-ups are best effort, because waiters also poll. */
  function inBackground(work: () => Promise<void>): void {
    tasks.spawn('lease-line', () =>
      work().catch((error: unknown) => {
        if (!isHoldfastError(error)) throw error
      }),
    )
  }

  async function notify(topics: readonly string[]): Promise<void> {
    for (let from = 0; from < topics.length; from += notificationsMax) {
      const hints = topics.slice(from, from + notificationsMax)
      await file.run({ statements: [{ sql: 'SELECT 1' }], durability: 'relaxed', hints })
    }
  }

  function scheduleCheck(key: string, atMs: number): void {
    const delayMs = Math.max(0, atMs - clock.monotonicMs()) + 1
    timers.schedule(delayMs, () => inBackground(() => checkTurn(key)), { background: true })
  }

  async function checkTurn(key: string): Promise<void> {
    watched.delete(key)
    const nowMs = clock.monotonicMs()
    const { results } = await file.run({
      statements: [
        probeWaiters(key, nowMs),
        deleteDeadWaiters(key, nowMs),
        beginTurns([[key]], nowMs),
        selectPendingTurn(key),
      ],
      durability: 'relaxed',
    })
    const turnMs = results[3]?.rows[0]?.turn_ms ?? null
    if (turnMs !== null) watch(key, Number(turnMs))
    wake(results[0])
    wake(results[2])
  }

  function watch(key: string, turnMs: number): void {
    if (watched.has(key)) return
    watched.add(key)
    scheduleCheck(key, turnMs)
  }

  function wake(turns: SqlResult | undefined): void {
    const remoteTopics: string[] = []
    for (const { key, attempt, turn_ms: turnMs } of turns?.rows ?? []) {
      const local = waiters.get(String(attempt))
      if (local) local.wake()
      else remoteTopics.push(topicOf(String(attempt)))
      watch(String(key), Number(turnMs))
    }
    if (remoteTopics.length > 0) inBackground(() => notify(remoteTopics))
  }

  return {
    add({ line, attemptId }) {
      if (!line) return
      const existing = waiters.get(attemptId)
      const wakeUp = (): void => line.wake()
      if (existing) {
        existing.wake = wakeUp
        return
      }
      const waiter: Waiter = { wake: wakeUp, stopListening: () => {} }
      waiter.stopListening = file.listen(topicOf(attemptId), () => waiter.wake())
      waiters.set(attemptId, waiter)
    },
    isWaiting: (attemptId) => waiters.has(attemptId),
    remove(attemptId) {
      waiters.get(attemptId)?.stopListening()
      waiters.delete(attemptId)
    },
    wake,
  }
}
