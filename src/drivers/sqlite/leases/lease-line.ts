/**
 * Wake-ups of those who stand in line for a lease. Each listens for its own attempt, so that a release wakes one
 * process and not all. Whoever wakes somebody looks again when that turn is over: the first in line can be dead.
 */
import { isHoldfastError } from '../../../errors.ts'
import type { LeaseRequest } from '../../../ports/lease-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { SqlFile, SqlResult } from '../../../runtime/sql.ts'
import { beginTurns, dropDead, pendingTurn, probeWaiters } from './lease-statements.ts'

export interface LeaseLine {
  /** Hears of wakes for this attempt from now on, if it wants to stand in line. */
  join(request: LeaseRequest): void
  isWaiting(attemptId: string): boolean
  /** It got its lease or went away: no wake comes afterwards. */
  leave(attemptId: string): void
  /** Wakes those whose turns have begun, by what `beginTurns` gave. */
  wake(begun: SqlResult | undefined): void
}

interface Waiting {
  wake(): void
  stopListening(): void
}

/** A batch can carry so many hints. */
const hintsMax = 64

const topicOf = (attemptId: string): string => `lease-turn:${attemptId}`

export function leaseLine(
  file: SqlFile,
  { clock, timers, tasks }: Pick<Runtime, 'clock' | 'timers' | 'tasks'>,
): LeaseLine {
  const waiting = new Map<string, Waiting>()
  /** Names of which somebody was woken from here. */
  const watched = new Set<string>()

  /** A wake is only a hint: whoever does not hear it asks by itself. */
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
