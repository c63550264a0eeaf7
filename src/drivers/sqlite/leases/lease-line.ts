/**
 * Wakes the waiters of leases. Each listens on the topic of its own attempt, so that a release wakes only one process. A woken
 * waiter has a turn: a short time in which it must retry. The waker checks again when that time is over, because the waiter
 * may be dead.
 */
import { isHoldfastError } from '../../../errors.ts'
import type { LeaseRequest } from '../../../ports/lease-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { SqlFile, SqlResult } from '../../../runtime/sql.ts'
import { beginTurns, dropDead, pendingTurn, probeWaiters } from './lease-statements.ts'

export interface LeaseLine {
  /** Starts listening for this attempt's wake-ups, if the request wants to join the wait queue. */
  join(request: LeaseRequest): void
  isWaiting(attemptId: string): boolean
  /** Stops listening, because the attempt has its lease or was withdrawn. */
  leave(attemptId: string): void
  /** Wakes the waiters in a result of `beginTurns`. */
  wake(begun: SqlResult | undefined): void
}

interface Waiting {
  wake(): void
  stopListening(): void
}

/** The most notifications that one batch can carry. */
const hintsMax = 64

const topicOf = (attemptId: string): string => `lease-turn:${attemptId}`

export function leaseLine(
  file: SqlFile,
  { clock, timers, tasks }: Pick<Runtime, 'clock' | 'timers' | 'tasks'>,
): LeaseLine {
  const waiting = new Map<string, Waiting>()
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

  async function hint(topics: readonly string[]): Promise<void> {
    for (let from = 0; from < topics.length; from += hintsMax) {
      const hints = topics.slice(from, from + hintsMax)
      await file.run({ statements: [{ sql: 'SELECT 1' }], durability: 'relaxed', hints })
    }
  }

  function lookAgain(key: string, atMs: number): void {
    const delayMs = Math.max(0, atMs - clock.monotonicMs()) + 1
    timers.schedule(delayMs, () => inBackground(() => look(key)), { background: true })
  }

  async function look(key: string): Promise<void> {
    watched.delete(key)
    const nowMs = clock.monotonicMs()
    const { results } = await file.run({
      statements: [
        probeWaiters(key, nowMs),
        dropDead(key, nowMs),
        beginTurns([[key]], nowMs),
        pendingTurn(key),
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
    lookAgain(key, turnMs)
  }

  function wake(begun: SqlResult | undefined): void {
    const elsewhere: string[] = []
    for (const { key, attempt, turn_ms: turnMs } of begun?.rows ?? []) {
      const here = waiting.get(String(attempt))
      if (here) here.wake()
      else elsewhere.push(topicOf(String(attempt)))
      watch(String(key), Number(turnMs))
    }
    if (elsewhere.length > 0) inBackground(() => hint(elsewhere))
  }

  return {
    join({ line, attemptId }) {
      if (!line) return
      const known = waiting.get(attemptId)
      const wakeUp = (): void => line.wake()
      if (known) {
        known.wake = wakeUp
        return
      }
      const one: Waiting = { wake: wakeUp, stopListening: () => {} }
      one.stopListening = file.listen(topicOf(attemptId), () => one.wake())
      waiting.set(attemptId, one)
    },
    isWaiting: (attemptId) => waiting.has(attemptId),
    leave(attemptId) {
      waiting.get(attemptId)?.stopListening()
      waiting.delete(attemptId)
    },
    wake,
  }
}
