/**
 * Cancellation of a statement that has timed out. Closing its connection is not enough: a server that waits for a lock
 * does not notice, keeps the connection's process, and commits the statement when it gets the lock.
 */
import type { Timers } from '../../../core/runtime/clock.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { awaitResponse } from '../response-timeout.ts'

/** How long a caller waits, after its timeout, for the server to confirm the cancellation. */
export const confirmTimeoutMs = 1_000
/** A server that does not answer an attempt in this time counts as unreachable. */
const attemptTimeoutMs = 2_000
const repeatMs = 1_000

/**
 * Repeats `cancel`, because a server ignores a request that arrives before the statement has started. Never rejects.
 * @param cancel resolves with whether the server may still be working on the statement.
 * @returns when the statement has ended, or the server is unreachable.
 */
export async function cancelUntilEnded(
  timers: Timers,
  statement: Promise<unknown>,
  cancel: (attempt: number) => Promise<boolean>,
): Promise<void> {
  let hasEnded = false
  const ended = Promise.allSettled([statement]).then(() => {
    hasEnded = true
    return false
  })
  for (let attempt = 0; !hasEnded; attempt += 1) {
    const cancelling = Promise.race([cancel(attempt), ended])
    if (!(await awaitResponse(timers, attemptTimeoutMs, cancelling, () => {}).catch(() => false)))
      return
    await awaitResponse(timers, repeatMs, ended, () => {}).catch(() => {})
  }
}

export interface StatementsInFlight {
  /** @param expire ends the statement as its timeout would. @returns a function to call when it has ended. */
  add(expire: () => void): () => void
  /** Lets the statements finish for a moment, and then cancels the rest. */
  drain(): Promise<void>
}

const drainGraceMs = 500

export function trackStatements(timers: Timers): StatementsInFlight {
  const statements = new Set<() => void>()
  let onEmpty: (() => void) | undefined
  let draining: Promise<void> | undefined

  async function drain(): Promise<void> {
    if (statements.size === 0) return
    const empty = new Promise<void>((resolve) => {
      onEmpty = resolve
    })
    await settledWithin(timers, drainGraceMs, empty)
    // Cancel the newest first, so that no waiting statement gets a freed connection.
    for (const expire of [...statements].reverse()) expire()
    await settledWithin(timers, confirmTimeoutMs, empty)
  }

  return {
    add(expire) {
      statements.add(expire)
      return () => {
        statements.delete(expire)
        if (statements.size === 0) onEmpty?.()
      }
    },
    drain: () => (draining ??= drain()),
  }
}
