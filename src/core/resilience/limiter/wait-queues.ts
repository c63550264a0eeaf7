/**
 * FIFO waiting for a rate limit within one process. Only the first waiter of a key queries the store, so waiters do not
 * compete for the same tokens. It takes for as many of those behind it as the last answer had room for. A waiter that gives up
 * has consumed nothing.
 *
 * A `FairQueue` with one slot for each key keeps the order and the bounds. The waiter in the slot is the first of its `Line`,
 * and `serve` makes the requests for that line. A waiter that ends leaves the queue, which at once makes the next one `first`.
 * So `line.first` can change during any `await`, and whenever a waiter is resolved or rejected.
 */

import { CancelledError, LimitExceededError } from '../../errors/errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { FairQueue } from '../../primitives/calls/fair-queue.ts'
import type { Ticket } from '../../primitives/calls/lane.ts'
import { onAbort } from '../../runtime/lifecycle/shared-signal.ts'
import { type Notifier, notifier } from '../../runtime/notifier.ts'
import type { Rate } from './rate.ts'

export interface Wait {
  readonly cost: number
  readonly rate: Rate | undefined
  readonly waitMs: number | undefined
  readonly signal: AbortSignal | undefined
}

export interface WaitedLimit {
  /** Takes the costs of several waiters, or none of them. */
  take(
    key: string,
    costs: readonly number[],
    rate: Rate | undefined,
    leftMs: number,
  ): Promise<{
    readonly allowed: boolean
    readonly counted: boolean
    readonly remaining: number
    readonly retryAfterMs: number
    readonly isBlocked: boolean
  }>
  refund(key: string, wait: Wait): Promise<unknown>
  capacityOf(rate: Rate | undefined): number
}

export interface WaitQueues {
  wait(key: string, wait: Wait): Promise<void>
  /** Makes the first waiter of the key try again now. */
  wake(key: string): void
  wakeAll(): void
  close(): void
}

interface Waiter extends Wait {
  readonly endMs: number
  hasEnded: boolean
  resolve(): void
  reject(error: unknown): void
}

interface Line {
  /** The waiter that has the key's slot, or had it last. */
  first: Ticket<Waiter> | undefined
  readonly wakes: Notifier
  /** The limit has refused the first waiter, which now sleeps. */
  isHeldUp: boolean
  /**
   * Waiters whose time ran out during a request. They stay only if its answer has room for them, so a short `waitMs` still
   * gets a try.
   */
  readonly overdue: Set<Waiter>
}

/** For one limiter, behind the first of each key. */
const waitersMax = 10_000
const keysMax = 100_000

/** A block can be long, and another process can end it. */
const blockPollMs = 1_000

/** @param stopped ends all waits. */
export function createWaitQueues(
  node: HoldfastNode,
  name: string,
  limit: WaitedLimit,
  stopped: AbortSignal,
): WaitQueues {
  const { clock, timers, tasks } = node.runtime
  const lines = new Map<string, Line>()
  const queue = new FairQueue<Waiter>(node, {
    name: `limiter/${name}`,
    concurrency: keysMax,
    keyConcurrency: 1,
    waitingMax: waitersMax,
    isOrdered: true,
    start(first) {
      const { key } = first.lane
      const known = lines.get(key)
      const line = known ?? { first, wakes: notifier(timers), isHeldUp: false, overdue: new Set() }
      line.first = first
      if (known) return
      lines.set(key, line)
      void serve(key, line)
    },
    shed: ({ item }) =>
      item.reject(
        new LimitExceededError(
          `${waitersMax} calls are already waiting for this limiter, and this key has the most`,
        ),
      ),
  })

  /** Runs until the key has no waiter. It never rejects. */
  async function serve(key: string, line: Line): Promise<void> {
    // The cost that the limit probably allows. It is unknown at first, so the first request is for one waiter.
    let room = 0
    while (line.first?.state === 'running') {
      const waiters = fitting(line.first, Math.min(room, limit.capacityOf(line.first.item.rate)))
      const [first] = waiters
      try {
        line.wakes.clear()
        const costs = waiters.map(({ cost }) => cost)
        const answer = await limit.take(key, costs, first.rate, first.endMs - clock.monotonicMs())
        if (answer.allowed) {
          room = answer.remaining
          grant(key, waiters, answer.counted)
          // An answer that the store has not counted says nothing about the room.
          if (answer.counted) endOverdue(key, line, room, answer.retryAfterMs)
          continue
        }
        // A group that was refused competes with other processes, so the next one leaves them a part.
        room = Math.min(answer.remaining, sum(costs)) / 2
        // A smaller group may still fit, so only the refusal of a single waiter causes a pause.
        if (waiters.length > 1) continue
        endOverdue(key, line, room, answer.retryAfterMs)
        if (first.hasEnded) continue

        const pauseMs = Math.max(1, answer.retryAfterMs)
        if (clock.monotonicMs() + pauseMs > first.endMs) throw waitExceededError(key, pauseMs)
        line.isHeldUp = true
        const timeoutMs = answer.isBlocked ? Math.min(pauseMs, blockPollMs) : pauseMs
        await line.wakes.wait({ timeoutMs })
        line.isHeldUp = false
      } catch (error) {
        first.reject(error)
      }
    }
    lines.delete(key)
  }

  /** The cost of a waiter that gave up during the request is refunded. */
  function grant(key: string, waiters: readonly Waiter[], isCounted: boolean): void {
    for (const waiter of waiters) {
      if (!waiter.hasEnded) waiter.resolve()
      else if (isCounted) {
        const refund = async (): Promise<void> => void (await limit.refund(key, waiter))
        tasks.spawn(`the refund after a wait for the limiter "${name}"`, refund)
      }
    }
  }

  function wait(key: string, options: Wait): Promise<void> {
    const { waitMs, signal } = options
    return new Promise((resolve, reject) => {
      if (signal?.aborted) throw cancelledError(signal)
      let ticket: Ticket<Waiter> | undefined
      function end(): void {
        if (waiter.hasEnded) return
        waiter.hasEnded = true
        timer?.cancel()
        for (const unlisten of listeners) unlisten?.()
        const line = lines.get(key)
        line?.overdue.delete(waiter)
        if (line?.first?.item === waiter) line.wakes.notify()
        if (ticket) queue.leave(ticket)
      }
      function expire(): void {
        const line = lines.get(key)
        const isBehindSleeper = line?.isHeldUp === true && line.first?.item !== waiter
        if (line === undefined || isBehindSleeper) waiter.reject(waitExceededError(key, 0))
        else line.overdue.add(waiter)
      }
      const waiter: Waiter = {
        ...options,
        endMs: clock.monotonicMs() + (waitMs ?? Number.POSITIVE_INFINITY),
        hasEnded: false,
        resolve() {
          resolve()
          end()
        },
        reject(error) {
          reject(error)
          end()
        },
      }
      const timer = waitMs === undefined ? undefined : timers.schedule(waitMs, expire)
      const listeners = [
        onAbort(stopped, () => waiter.reject(stopped.reason)),
        signal && onAbort(signal, () => waiter.reject(cancelledError(signal))),
      ]
      ticket = queue.offer(waiter, { key })
      // It can end inside `offer`, before `end` knows its ticket.
      if (waiter.hasEnded) queue.leave(ticket)
    })
  }

  const wake = (key: string): void => lines.get(key)?.wakes.notify()

  return {
    wait,
    wake,
    wakeAll() {
      for (const key of lines.keys()) wake(key)
    },
    close: () => queue.close(),
  }
}

/** The first waiter, and those behind it that have its rate, as far as their costs fit in `room`. */
function fitting(first: Ticket<Waiter>, room: number): [Waiter, ...Waiter[]] {
  const waiters: [Waiter, ...Waiter[]] = [first.item]
  let left = room - first.item.cost
  for (let next = first.lane.oldest; next !== undefined; next = next.newer) {
    if (next.item.cost > left || !isSameRate(next.item.rate, first.item.rate)) break
    left -= next.item.cost
    waiters.push(next.item)
  }
  return waiters
}

const isSameRate = (one: Rate | undefined, other: Rate | undefined): boolean =>
  one === other || JSON.stringify(one?.rule) === JSON.stringify(other?.rule)

/** Rejects the overdue waiters, except those that the next request will include. */
function endOverdue(key: string, { first, overdue }: Line, room: number, retryMs: number): void {
  if (overdue.size === 0 || first === undefined) return
  const next = new Set(first.item.cost <= room && retryMs === 0 ? fitting(first, room) : [])
  for (const waiter of overdue) {
    if (!next.has(waiter)) waiter.reject(waitExceededError(key, retryMs))
  }
}

export const sum = (costs: readonly number[]): number =>
  costs.reduce((total, cost) => total + cost, 0)

const cancelledError = ({ reason: cause }: AbortSignal): CancelledError =>
  new CancelledError('the wait was aborted', { cause })

function waitExceededError(key: string, retryAfterMs: number): LimitExceededError {
  const shown = key.length > 60 ? `${key.slice(0, 60)}…` : key
  return new LimitExceededError(
    `the rate limit of "${shown}" does not allow this call within waitMs`,
    {
      details: { retryAfterMs },
    },
  )
}
