/**
 * Lets one of the calls that wait for the same response poll the store. Otherwise the retries of one client would delay the
 * claims of all other ids.
 */
import { CancelledError } from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { notifier } from '../../../core/runtime/notifier.ts'

/**
 * Passes the turn to the next call. Safe to repeat.
 * @param isAnswered a response is stored, so all calls may read it now.
 */
export type EndTurn = (isAnswered: boolean) => void

/**
 * Gives the turn without a promise if it is free. A call whose `waitMs` is over goes on without one, for a last try.
 * @throws {CancelledError}
 */
export type TakeTurn = (
  line: string,
  waitMs: number,
  signal: AbortSignal | undefined,
) => EndTurn | Promise<EndTurn>

type Waiter = (endTurn: EndTurn) => void

export const noTurn: EndTurn = () => {}

export function createPollTurns(timers: Timers): TakeTurn {
  const lines = new Map<string, Set<Waiter>>()

  function beginTurn(line: string, waiters: Set<Waiter>): EndTurn {
    let hasEnded = false
    return (isAnswered) => {
      if (hasEnded) return
      hasEnded = true
      const [next] = waiters
      if (next === undefined || isAnswered) {
        lines.delete(line)
        for (const waiter of waiters) waiter(noTurn)
        return
      }
      waiters.delete(next)
      next(beginTurn(line, waiters))
    }
  }

  async function waitForTurn(
    waiters: Set<Waiter>,
    waitMs: number,
    signal: AbortSignal | undefined,
  ): Promise<EndTurn> {
    const changes = notifier(timers)
    let endTurn = noTurn
    const waiter: Waiter = (given) => {
      endTurn = given
      changes.notify()
    }
    waiters.add(waiter)
    await changes.wait({ timeoutMs: waitMs, signal })
    waiters.delete(waiter)
    if (!signal?.aborted) return endTurn
    endTurn(false)
    throw new CancelledError('the wait was aborted', { cause: signal.reason })
  }

  return (line, waitMs, signal) => {
    const waiting = lines.get(line)
    if (waiting !== undefined) return waitForTurn(waiting, waitMs, signal)
    const waiters = new Set<Waiter>()
    lines.set(line, waiters)
    return beginTurn(line, waiters)
  }
}
