/**
 * The order in which jobs get an exhausted quota. A limiter grants whatever fits, so cheap jobs would use each token as it
 * arrives, and a costly job would never find enough.
 *
 * Within a process, the groups of all names that wait for one key form a line. Only the first has a timer, and a later one
 * may ask only for what the earlier ones leave. Between processes, a job that others keep overtaking reserves the key: it
 * blocks a companion key, which the lines of the other processes read before they go on.
 *
 * For example, a bucket gains one token a second. Group A waits with a job that costs 5, and group B behind it with a job that
 * costs 1. If B asked whenever a token arrived, A would never run. So B gets no room until the limiter has more than A's 5.
 *
 * *Room* is what the limiter had left at its last answer. The line only decides who may ask, and the limiter still decides each
 * job, so a wrong estimate here affects the order and the delay but never exceeds a quota. The waiters are `GroupQueue`s.
 *
 * | state of a line | meaning | it ends |
 * | --- | --- | --- |
 * | normal | `#advance` wakes waiters or sets the timer | when the timer fires and a check is due |
 * | `#isChecking` | the companion key is being read, and nobody is woken | with the answer |
 * | `#isYielding` | another process has reserved the key, and the room is 0 | when a poll finds the reservation gone |
 */

import type { RateAsk } from '../../../../core/ports/rate-store.ts'
import type { GuardedRates } from '../../../../core/resilience/limiter/guarded-rates.ts'
import type { Limit } from '../../../../core/resilience/limiter/limits.ts'
import type { Timer } from '../../../../core/runtime/clock.ts'
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'

/** A group whose next job waits for a key. */
export interface Waiter {
  /** Its place in every line: lower is earlier. */
  readonly ticket: number
  /** At least 1. */
  readonly cost: number
  /** When the limiter expects to allow it, by the monotonic clock. 0 if it has not asked. */
  readyAtMs: number
  /** Its turn has come, and its worker is fetching the job. */
  readonly isAwake: boolean
  wake(): void
}

/** How often a process reads whether another has reserved a key. A reservation also outlasts its job's wait by this time. */
const reservationPollMs = 250
/** At a high rate, a line lets tokens accumulate for this long, so that they are taken in batches. */
const batchMs = 20
/** The longest wait that a line estimates. A longer one is asked of the limiter. */
const estimateMaxMs = 1_000
const sleepMaxMs = 3_600_000

export const capacityOfRequest = ({ count, burst = count }: RateAsk): number => burst

const byRates = processWide('jobs.quota-lines', () => new WeakMap<GuardedRates, QuotaLines>())

/** The lines of the node that has this limit. */
export function linesOf({ limiter: { rates, node } }: Limit): QuotaLines {
  let lines = byRates.get(rates)
  if (lines === undefined) {
    lines = new QuotaLines(rates, node.runtime)
    byRates.set(rates, lines)
  }
  return lines
}

class QuotaLines {
  readonly rates: GuardedRates
  readonly runtime: Runtime
  /** A line exists only while it has a waiter. */
  readonly byKey: Map<string, QuotaLine> = new Map()
  #tickets = 0
  /** The keys whose reservation was read lately. At a high rate, a key gets a new line every few milliseconds. */
  readonly #checked = new Set<string>()
  #checkedSinceMs = 0

  constructor(rates: GuardedRates, runtime: Runtime) {
    this.rates = rates
    this.runtime = runtime
    rates.raised.add((key) => {
      const lines = key === undefined ? [...this.byKey.values()] : [this.byKey.get(key)]
      for (const line of lines) line?.retryNow()
    })
  }

  nextTicket(): number {
    return this.#tickets++
  }

  open(request: RateAsk): QuotaLine {
    const line = this.byKey.get(request.key) ?? new QuotaLine(this, request)
    this.byKey.set(request.key, line)
    return line
  }

  /** Whether the reservation of this key should be read now. It says yes once for each key in each `reservationPollMs`. */
  startCheckIfDue(key: string): boolean {
    const nowMs = this.runtime.clock.monotonicMs()
    if (nowMs - this.#checkedSinceMs >= reservationPollMs) {
      this.#checked.clear()
      this.#checkedSinceMs = nowMs
    }
    if (this.#checked.has(key)) return false
    this.#checked.add(key)
    return true
  }
}

export class QuotaLine {
  readonly #lines: QuotaLines
  readonly #request: RateAsk
  /**
   * The request that reads the companion key, at no cost. The key is a stored format, and no limiter's key begins with `%q`,
   * because a limiter's name is escaped. Its bucket has one token, so only one of the processes that race to reserve succeeds.
   */
  readonly #reservation: RateAsk
  /** Ordered by ticket. */
  readonly #waiters: Waiter[] = []
  /** What the limiter last had left. */
  #room = 0
  #roomAtMs = Number.NEGATIVE_INFINITY
  #timer: Timer | undefined
  /** The waiter for which this process has reserved the key. */
  #reservedFor: Waiter | undefined
  #isChecking = false
  /** Another process has reserved the key. */
  #isYielding = false

  constructor(lines: QuotaLines, request: RateAsk) {
    const key = `%q/${request.key}`
    this.#lines = lines
    this.#request = request
    this.#reservation = { key, cost: 0, algorithm: 'bucket', count: 1, everyMs: 1_000 }
  }

  /** The most that a job with this ticket may ask for, without taking it from the earlier waiters of other groups. */
  roomFor(ticket: number, own: Waiter): number {
    if (this.#isYielding) return 0
    let promised = 0
    for (const waiter of this.#waiters) {
      if (waiter.ticket >= ticket || promised > this.#room) break
      if (waiter !== own) promised += waiter.cost
    }
    return promised === 0 ? Number.POSITIVE_INFINITY : Math.max(0, this.#room - promised)
  }

  /** Call this after each answer of the limiter. */
  setRoom(room: number): void {
    this.#room = this.#isYielding ? 0 : room
    this.#roomAtMs = this.#lines.runtime.clock.monotonicMs()
    this.#advance()
  }

  /** Adds the waiter, or notes that its cost or time has changed. */
  join(waiter: Waiter): void {
    const before = this.#waiters.findLastIndex(({ ticket }) => ticket <= waiter.ticket)
    if (this.#waiters[before] !== waiter) this.#waiters.splice(before + 1, 0, waiter)
    this.#advance()
  }

  leave(waiter: Waiter): void {
    this.#waiters.splice(this.#waiters.indexOf(waiter), 1)
    if (this.#reservedFor === waiter) {
      this.#reservedFor = undefined
      this.#lines.rates.change({ kind: 'reset', key: this.#reservation.key }).catch(ignoreFailure)
    }
    if (this.#waiters.length > 0) {
      this.#advance()
      return
    }
    this.#timer?.cancel()
    this.#lines.byKey.delete(this.#request.key)
  }

  /** Forgets the expected wait of the first waiter, because the limiter may now have more room than it last said. */
  retryNow(): void {
    const [first] = this.#waiters
    if (first === undefined) return
    first.readyAtMs = 0
    this.#roomAtMs = Number.NEGATIVE_INFINITY
    this.#advance()
  }

  /** Keeps the waiting jobs of other processes from the key for `forMs`, or until the waiter leaves. Never rejects. */
  async reserve(waiter: Waiter, forMs: number): Promise<void> {
    const { rates } = this.#lines
    const { key } = this.#reservation
    if (this.#reservedFor === undefined) {
      const answer = await rates.take([{ ...this.#reservation, cost: 1 }]).catch(ignoreFailure)
      if (typeof answer !== 'object' || !answer.allowed) return
    }
    if (!this.#waiters.includes(waiter)) return
    this.#reservedFor = waiter
    await rates
      .change({ kind: 'block', key, forMs: forMs + reservationPollMs })
      .catch(ignoreFailure)
  }

  /** Wakes the waiters that fit in the room, and sets the timer if not even the first does. */
  #advance(): void {
    const [first] = this.#waiters
    if (first === undefined || this.#isChecking || this.#isYielding) return
    this.#timer?.cancel()
    if (!first.isAwake && first.cost > this.#room) {
      this.#wakeFirstIn(this.#waitMsOf(first))
      return
    }
    let room = this.#room
    for (const waiter of this.#waiters) {
      room -= waiter.cost
      if (room < 0) return
      if (!waiter.isAwake) waiter.wake()
    }
  }

  /** How long the first waiter sleeps: until the time that the limiter has named, and for a pause after its last answer. */
  #waitMsOf({ cost, readyAtMs }: Waiter): number {
    const { algorithm, count, everyMs } = this.#request
    const tokenMs = everyMs / count
    // The pause lets at most a quarter of the capacity accumulate, because a bucket that fills up would lose tokens.
    let pauseMs = Math.min(batchMs, (capacityOfRequest(this.#request) * tokenMs) / 4)
    // This waiter has no time from the limiter, so its wait is estimated from the tokens that it lacks.
    if (readyAtMs === 0 && algorithm === 'bucket')
      pauseMs = Math.max(pauseMs, Math.min(estimateMaxMs, (cost - this.#room) * tokenMs))
    const atMs = Math.max(readyAtMs, this.#roomAtMs + pauseMs)
    return Math.min(sleepMaxMs, Math.max(0, atMs - this.#lines.runtime.clock.monotonicMs()))
  }

  #wakeFirstIn(waitMs: number): void {
    const wake = (): void => void this.#wakeFirst()
    this.#timer = this.#lines.runtime.timers.schedule(Math.ceil(waitMs), wake, { background: true })
  }

  async #wakeFirst(): Promise<void> {
    const mayBeReserved = this.#reservedFor === undefined
    if (mayBeReserved && (this.#isYielding || this.#lines.startCheckIfDue(this.#request.key))) {
      this.#isChecking = true
      const answer = await this.#lines.rates.take([this.#reservation]).catch(ignoreFailure)
      this.#isChecking = false
      this.#isYielding = typeof answer === 'object' && answer.limits[0]?.blockedMs !== undefined
    }
    // This process may have reserved the key during the read, and must not yield to its own reservation.
    if (this.#reservedFor !== undefined) this.#isYielding = false
    const [first] = this.#waiters
    if (first === undefined) return
    if (this.#isYielding) {
      this.#room = 0
      this.#wakeFirstIn(reservationPollMs)
    } else if (!first.isAwake) first.wake()
  }
}

/** A reservation only decides who is next, and expires by itself. A failure of the store is reported for the quota's own take. */
function ignoreFailure(): undefined {}
