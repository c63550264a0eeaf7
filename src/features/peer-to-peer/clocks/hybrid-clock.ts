/**
 * A hybrid logical clock: wall time plus a counter (Kulkarni et al., "Logical Physical Clocks", 2014). It issues only
 * timestamps below a stored upper bound, and a restarted process starts at that bound.
 *
 * Guaranteed: each timestamp is later than all that this process has received or issued, also before a restart under the same
 * name, and is at most `skewMaxMs` ahead of the wall clock. Not guaranteed: uniqueness across processes.
 */

import { InvalidArgumentError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireNode,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { createToolPart, scopedKey } from '../../coordination/ids/tool-part.ts'

const names = optionNames<HybridClockOptions>(
  { skewMaxMs: true },
  { maxDrift: 'skewMaxMs', maxOffset: 'skewMaxMs' },
)

export interface HybridClock {
  /**
   * Returns a timestamp that sorts as a string: `2026-01-31T12:00:00.000Z-0000`. After a quick restart it waits for about
   * three seconds, and after the wall clock was set back, until that has caught up.
   * @throws `unavailable`: the upper bound cannot be stored, or the wall clock went back by more than five seconds.
   */
  now(): Promise<string>
  /**
   * Advances the clock past a timestamp from another process.
   * @throws `invalid-argument`: the timestamp is malformed or more than `skewMaxMs` ahead. The clock is unchanged.
   */
  receive(time: string): void
}

export interface HybridClockOptions {
  /**
   * The largest accepted difference between the clocks of two machines. 1 to 86_400_000.
   * @defaultValue 500
   */
  readonly skewMaxMs?: number
}

const space = 'hybrid-clock'
const reserveMs = 3_000
const waitMaxMs = 5_000
const countMax = 9_999
/** How long the bound of a stopped process is kept. */
const retainMs = 2_592_000_000

/**
 * Defines a hybrid logical clock (HLC), whose timestamps stay close to wall time and order causes before effects.
 *
 * It never goes back, even across a restart under the same `process` name. Two processes can issue the same timestamp.
 *
 * @example
 * const clock = hybridClock(node, 'orders')
 * const event = { order, at: await clock.now() }
 */
export function hybridClock(
  node: HoldfastNode,
  name: string,
  options?: HybridClockOptions,
): HybridClock {
  requireNode(node)
  requireText('name of the hybrid clock', name, 100)
  const title = `hybrid clock "${name}"`
  requireOptions(`options of the ${title}`, options)
  const { skewMaxMs = 500 } = options ?? {}
  requireInteger(`skewMaxMs of the ${title}`, skewMaxMs, 1, 86_400_000)
  checkOptionNames(node, `the ${title}`, options, names)
  const create = (requireOpen: () => void) => createClock(node, name, skewMaxMs, requireOpen)
  return node.part('hybrid clock', name, { skewMaxMs }, () =>
    createToolPart(title, create, () => node.port('records')),
  )
}

function createClock(
  node: HoldfastNode,
  name: string,
  skewMaxMs: number,
  requireOpen: () => void,
): HybridClock {
  const { clock, timers, identity } = node.runtime
  const key = scopedKey(name, identity.process)
  const wallMs = (): number => Math.floor(clock.wallMs())
  /** The earliest time that may be given out next. */
  let next = { ms: 0, count: 0 }
  let boundMs = 0
  /** The latest wall time that was issued. After a step back it is no other machine's time, so peers could refuse it. */
  let ownMs = 0
  /** Monotonic time before which nothing is issued. It is set when the stored bound is first read. */
  let readyAtMs: number | undefined
  const task = `the reservation of the hybrid clock "${name}"`
  const reservations = trackOutage(node, { task, signal: node.signal })
  let reserving: Promise<void> | undefined

  function advancePast(ms: number, count: number): void {
    if (ms < next.ms || (ms === next.ms && count < next.count)) return
    next = count < countMax ? { ms, count: count + 1 } : { ms: ms + 1, count: 0 }
  }

  async function storeBound(targetMs: number): Promise<void> {
    const records = await node.port('records')
    const stored = await records.get(space, key)
    const storedMs = Number(stored?.value ?? 0)
    if (readyAtMs === undefined) {
      advancePast(storedMs, 0)
      // Waits out the last reservation. Starting ahead by it would use up the skew that peers accept.
      readyAtMs = clock.monotonicMs() + Math.min(storedMs - wallMs(), reserveMs + waitMaxMs)
    }
    const raisedMs = Math.max(targetMs, storedMs)
    const write = { space, key, value: String(raisedMs), expiresInMs: retainMs }
    const version = await records.put({ ...write, expected: stored?.version ?? 'absent' })
    if (version !== undefined) boundMs = raisedMs
    reservations.recovered()
  }

  function reserve(targetMs: number): Promise<void> {
    reserving ??= storeBound(targetMs)
      .catch((cause: unknown) => {
        if (outcomeOf(cause) !== 'unknown') throw cause
        throw new UnavailableError(`the hybrid clock "${name}" cannot store its bound`, { cause })
      })
      .finally(() => {
        reserving = undefined
      })
    return reserving
  }

  return {
    async now() {
      // A bound counts for the moment of the call, so a slow store cannot keep it waiting for ever.
      const calledMs = wallMs()
      for (;;) {
        requireOpen()
        const ms = Math.max(calledMs, next.ms)
        const nowMs = wallMs()
        const waitMs = Math.max(ms - skewMaxMs, ownMs, calledMs) - nowMs
        if (waitMs > waitMaxMs) {
          throw new UnavailableError(
            `the clock of this machine is ${ms - nowMs} ms behind the hybrid clock "${name}", which never goes back. Correct the clock; if it is right now and was ahead before, wait that long or give the process a new name`,
          )
        }
        const pauseMs = Math.max(
          waitMs,
          readyAtMs === undefined ? 0 : readyAtMs - clock.monotonicMs(),
        )
        if (pauseMs > 0) await sleep(timers, Math.ceil(pauseMs))
        else if (ms >= boundMs) await reserve(ms + reserveMs)
        else {
          // There is time left, and the next call tries again.
          if (!reserving && ms > boundMs - reserveMs / 2) {
            void reservations.track(reserve(ms + reserveMs))
          }
          const count = ms === next.ms ? next.count : 0
          advancePast(ms, count)
          ownMs = Math.max(ownMs, calledMs)
          return `${new Date(ms).toISOString()}-${String(count).padStart(4, '0')}`
        }
      }
    },
    receive(time) {
      const isTime =
        typeof time === 'string' && /^\d{4}(-\d\d){2}T[\d:]{8}\.\d{3}Z-\d{4}$/.test(time)
      const ms = isTime ? Date.parse(time.slice(0, -5)) : Number.NaN
      if (!(ms <= wallMs() + skewMaxMs)) {
        throw new InvalidArgumentError(
          `time is ${shownValue(time)}; expected what now() gives, at most ${skewMaxMs} ms ahead of this machine`,
        )
      }
      advancePast(ms, Number(time.slice(-4)))
    },
  }
}
