/**
 * Wakes the waiters of a process, on a server without notifications. One read at a time covers all waits that are due.
 *
 * A wait is polled after a tenth of the time since it last advanced in its queue. So a handover is quick where names are held
 * briefly, and a long wait costs little.
 */
import type { PlaceInLine } from '../../../core/ports/lease-store.ts'
import { alignedDelayMs } from '../../../core/primitives/calls/shared-polls.ts'
import type { Clock, Timer, Timers } from '../../../core/runtime/clock.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { MysqlConnection } from '../client.ts'
import type { PollAnswers } from '../polls.ts'
import { positionPoll } from './statements.ts'

/** The shortest interval for the head of a queue. Each waiter ahead adds as much. */
const intervalMsMin = 2
/** That of the other ports, whose statement a long wait shares. Well below `turnMs`, so that a live waiter does not miss its turn. */
const intervalMsMax = 250
const waitsPerPollMax = 500

interface Wait {
  readonly name: string
  readonly attemptId: string
  line: PlaceInLine
  ahead: number
  advancedAtMs: number
  intervalMs: number
  dueAtMs: number
}

interface Position {
  readonly capacity: number
  readonly ahead: number
  /** The number of holders, or the largest capacity if they admit nobody else. */
  readonly taken: number
}

const isLong = ({ intervalMs }: Wait): boolean => intervalMs === intervalMsMax

const isTurn = ({ ahead, taken, capacity }: Position): boolean => ahead === 0 && taken < capacity

function parsePosition([answer]: PollAnswers): Position | undefined {
  if (!answer) return undefined
  const [capacity, ahead, taken] = JSON.parse(answer) as [number, number, number]
  return { capacity, ahead, taken }
}

export class WaiterPolls {
  readonly #connection: MysqlConnection
  readonly #clock: Clock
  readonly #timers: Timers
  readonly #waits = new Map<string, Wait>()
  /** The waits that were refused, and have not been woken since. */
  readonly #sleeping = new Set<Wait>()
  #next: { readonly atMs: number; readonly timer: Timer } | undefined
  #isPolling = false

  constructor(connection: MysqlConnection, { clock, timers }: Pick<Runtime, 'clock' | 'timers'>) {
    this.#connection = connection
    this.#clock = clock
    this.#timers = timers
  }

  /** Call this before sending a request that may join the queue. */
  register(name: string, attemptId: string, line: PlaceInLine): void {
    const wait = this.#waits.get(attemptId)
    if (wait !== undefined) {
      wait.line = line
      return
    }
    const advancedAtMs = this.#clock.monotonicMs()
    this.#waits.set(attemptId, {
      name,
      attemptId,
      line,
      ahead: 0,
      advancedAtMs,
      intervalMs: 0,
      dueAtMs: 0,
    })
  }

  /** Polls for a refused attempt until it is woken, unless it was forgotten meanwhile. */
  start(attemptId: string): void {
    const wait = this.#waits.get(attemptId)
    if (wait === undefined || this.#sleeping.has(wait)) return
    this.#sleeping.add(wait)
    this.#postpone(wait)
    this.#pollBy(wait.dueAtMs)
  }

  forget(attemptId: string): void {
    const wait = this.#waits.get(attemptId)
    if (wait !== undefined) this.#sleeping.delete(wait)
    this.#waits.delete(attemptId)
  }

  /** Polls at once for the waiters of a name that this process has freed. */
  notify(name: string): void {
    for (const wait of this.#sleeping) {
      if (wait.name !== name) continue
      wait.advancedAtMs = this.#clock.monotonicMs()
      wait.intervalMs = 0
      wait.dueAtMs = wait.advancedAtMs
      this.#pollBy(wait.dueAtMs)
    }
  }

  close(): void {
    this.#next?.timer.cancel()
    this.#waits.clear()
    this.#sleeping.clear()
  }

  #pollBy(atMs: number): void {
    if (this.#isPolling || (this.#next !== undefined && this.#next.atMs <= atMs)) return
    this.#next?.timer.cancel()
    const delayMs = Math.max(0, Math.ceil(atMs - this.#clock.monotonicMs()))
    this.#next = {
      atMs,
      timer: this.#timers.schedule(delayMs, () => void this.#poll(), { background: true }),
    }
  }

  #postpone(wait: Wait): void {
    const nowMs = this.#clock.monotonicMs()
    const intervalMs = intervalMsMin * (1 + wait.ahead) + (nowMs - wait.advancedAtMs) / 10
    wait.intervalMs = Math.min(intervalMsMax, intervalMs)
    wait.dueAtMs = nowMs + (isLong(wait) ? alignedDelayMs(nowMs, intervalMsMax) : intervalMs)
  }

  async #readPositions(due: readonly Wait[]): Promise<(Position | undefined)[]> {
    const keys = due.map(({ name, attemptId }) => [name, attemptId])
    const answers = due.every(isLong)
      ? await Promise.all(keys.map((key) => this.#connection.poll(positionPoll, ...key)))
      : await this.#connection.pollNow(positionPoll, keys)
    return answers.map(parsePosition)
  }

  async #check(due: readonly Wait[]): Promise<void> {
    const outage = this.#connection.outages(
      `the poll of lock waiters in ${this.#connection.product}`,
    )
    const positions = await outage.track(this.#readPositions(due)).catch(() => undefined)
    for (const [index, wait] of due.entries()) {
      const row = positions?.[index]
      if (positions === undefined) {
        // The waiter's next heartbeat starts the polls again.
        this.#sleeping.delete(wait)
      } else if (row === undefined || isTurn(row)) {
        // A waiter that has lost its place must ask again too.
        const wasSleeping = this.#sleeping.delete(wait)
        if (wasSleeping) wait.line.wake()
      } else {
        if (row.ahead < wait.ahead) wait.advancedAtMs = this.#clock.monotonicMs()
        wait.ahead = row.ahead
        this.#postpone(wait)
      }
    }
  }

  async #poll(): Promise<void> {
    this.#next = undefined
    this.#isPolling = true
    const nowMs = this.#clock.monotonicMs()
    // Waits that are nearly due join in, so that they come to share their polls.
    const due = [...this.#sleeping]
      .filter(({ dueAtMs, intervalMs }) => dueAtMs - intervalMs / 2 <= nowMs)
      .sort((one, other) => one.dueAtMs - other.dueAtMs)
    if (due.length > 0) await this.#check(due.slice(0, waitsPerPollMax))
    this.#isPolling = false
    for (const { dueAtMs } of this.#sleeping) this.#pollBy(dueAtMs)
  }
}
