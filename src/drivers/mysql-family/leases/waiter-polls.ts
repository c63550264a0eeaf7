/**
 * Wakes the waiters of a process, on a server without notifications. One read at a time covers all waits that are due.
 *
 * A wait is polled after a tenth of the time since it last advanced in its queue. So a handover is quick where names are held
 * briefly, and a long wait costs little.
 */
import type { PlaceInLine } from '../../../core/ports/lease-store.ts'
import { alignedDelayMs } from '../../../core/primitives/calls/shared-polls.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { MysqlConnection } from '../client.ts'
import type { PollAnswers } from '../polls.ts'
import { positionPoll } from './statements.ts'

/** The shortest interval for the head of a queue. Each waiter ahead adds as much. */
const intervalMsMin = 2
/** That of the other ports, whose statement a long wait shares. Well below `turnMs`, so that a live waiter does not miss its turn. */
const intervalMsMax = 250
const waitsPerPollMax = 500

export interface WaiterPolls {
  /** Call this before sending a request that may join the queue. */
  register(name: string, attemptId: string, line: PlaceInLine): void
  /** Polls for a refused attempt until it is woken, unless it was forgotten meanwhile. */
  start(attemptId: string): void
  forget(attemptId: string): void
  /** Polls at once for the waiters of a name that this process has freed. */
  notify(name: string): void
  close(): void
}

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

function parsePosition([answer]: PollAnswers): Position | undefined {
  if (!answer) return undefined
  const [capacity, ahead, taken] = JSON.parse(answer) as [number, number, number]
  return { capacity, ahead, taken }
}

export function createWaiterPolls(
  connection: MysqlConnection,
  { clock, timers }: Pick<Runtime, 'clock' | 'timers'>,
): WaiterPolls {
  const waits = new Map<string, Wait>()
  /** The waits that were refused, and have not been woken since. */
  const sleeping = new Set<Wait>()
  let next: { readonly atMs: number; readonly timer: Timer } | undefined
  let isPolling = false

  function pollBy(atMs: number): void {
    if (isPolling || (next !== undefined && next.atMs <= atMs)) return
    next?.timer.cancel()
    const delayMs = Math.max(0, Math.ceil(atMs - clock.monotonicMs()))
    next = { atMs, timer: timers.schedule(delayMs, () => void poll(), { background: true }) }
  }

  function postpone(wait: Wait): void {
    const nowMs = clock.monotonicMs()
    const intervalMs = intervalMsMin * (1 + wait.ahead) + (nowMs - wait.advancedAtMs) / 10
    wait.intervalMs = Math.min(intervalMsMax, intervalMs)
    wait.dueAtMs = nowMs + (isLong(wait) ? alignedDelayMs(nowMs, intervalMsMax) : intervalMs)
  }

  async function readPositions(due: readonly Wait[]): Promise<(Position | undefined)[]> {
    const keys = due.map(({ name, attemptId }) => [name, attemptId])
    const answers = due.every(isLong)
      ? await Promise.all(keys.map((key) => connection.poll(positionPoll, ...key)))
      : await connection.pollNow(positionPoll, keys)
    return answers.map(parsePosition)
  }

  async function check(due: readonly Wait[]): Promise<void> {
    const outage = connection.outages(`the poll of lock waiters in ${connection.product}`)
    const positions = await outage.track(readPositions(due)).catch(() => undefined)
    for (const [index, wait] of due.entries()) {
      const row = positions?.[index]
      if (positions === undefined) {
        // The waiter's next heartbeat starts the polls again.
        sleeping.delete(wait)
      } else if (row === undefined || (row.ahead === 0 && row.taken < row.capacity)) {
        if (sleeping.delete(wait)) wait.line.wake()
      } else {
        if (row.ahead < wait.ahead) wait.advancedAtMs = clock.monotonicMs()
        wait.ahead = row.ahead
        postpone(wait)
      }
    }
  }

  async function poll(): Promise<void> {
    next = undefined
    isPolling = true
    const nowMs = clock.monotonicMs()
    // Waits that are nearly due join in, so that they come to share their polls.
    const due = [...sleeping]
      .filter(({ dueAtMs, intervalMs }) => dueAtMs - intervalMs / 2 <= nowMs)
      .sort((one, other) => one.dueAtMs - other.dueAtMs)
    if (due.length > 0) await check(due.slice(0, waitsPerPollMax))
    isPolling = false
    for (const { dueAtMs } of sleeping) pollBy(dueAtMs)
  }

  return {
    register(name, attemptId, line) {
      const wait = waits.get(attemptId)
      if (wait !== undefined) {
        wait.line = line
        return
      }
      const advancedAtMs = clock.monotonicMs()
      waits.set(attemptId, {
        name,
        attemptId,
        line,
        ahead: 0,
        advancedAtMs,
        intervalMs: 0,
        dueAtMs: 0,
      })
    },
    start(attemptId) {
      const wait = waits.get(attemptId)
      if (wait === undefined || sleeping.has(wait)) return
      sleeping.add(wait)
      postpone(wait)
      pollBy(wait.dueAtMs)
    },
    forget(attemptId) {
      const wait = waits.get(attemptId)
      if (wait !== undefined) sleeping.delete(wait)
      waits.delete(attemptId)
    },
    notify(name) {
      for (const wait of sleeping) {
        if (wait.name !== name) continue
        wait.advancedAtMs = clock.monotonicMs()
        wait.intervalMs = 0
        wait.dueAtMs = wait.advancedAtMs
        pollBy(wait.dueAtMs)
      }
    },
    close() {
      next?.timer.cancel()
      waits.clear()
      sleeping.clear()
    },
  }
}
