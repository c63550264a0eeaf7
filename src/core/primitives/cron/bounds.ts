/**
 * The start and end of a schedule.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import { requireInteger } from '../../options/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { DueTimes } from './due-times.ts'

export interface ScheduleBounds {
  /**
   * Nothing is due before this time, in milliseconds since 1970. A time in the past does not backfill.
   * @defaultValue now
   */
  readonly startAtMs?: number | undefined
  /**
   * Nothing is due after this time, in milliseconds since 1970. An earlier due time can still run late, as `missed` decides.
   * @defaultValue never
   */
  readonly endAtMs?: number | undefined
}

/** The end of the year 9999. */
const timeMaxMs = 253_402_300_799_999

/** Omits the bounds that are `undefined`. */
export const pickBounds = ({ startAtMs, endAtMs }: ScheduleBounds = {}): ScheduleBounds => ({
  ...(startAtMs !== undefined && { startAtMs }),
  ...(endAtMs !== undefined && { endAtMs }),
})

/** Times in the past are valid, because the same code is deployed again after them. @throws {InvalidArgumentError} */
export function validateBounds(subject: string, bounds: ScheduleBounds): ScheduleBounds {
  const { startAtMs = 0, endAtMs = timeMaxMs } = bounds
  requireInteger(`startAtMs of ${subject}`, startAtMs, 0, timeMaxMs)
  requireInteger(`endAtMs of ${subject}`, endAtMs, 0, timeMaxMs)
  if (endAtMs >= startAtMs) return pickBounds(bounds)
  throw new InvalidArgumentError(
    `endAtMs of ${subject} is ${endAtMs}; expected at least its startAtMs, ${startAtMs}`,
  )
}

/** For a new schedule, whose end may have been given in seconds. */
export function warnIfNeverDue(
  { observer, runtime }: Pick<HoldfastNode, 'observer' | 'runtime'>,
  times: DueTimes,
  { endAtMs }: ScheduleBounds,
  fields: { readonly name: string; readonly key?: string },
): void {
  if (endAtMs === undefined || times.next(Math.floor(runtime.clock.wallMs())) !== undefined) return
  observer.event('scheduleNeverDue', { ...fields, end: new Date(endAtMs).toISOString() })
}

export const hasSameBounds = (a: ScheduleBounds, b: ScheduleBounds): boolean =>
  a.startAtMs === b.startAtMs && a.endAtMs === b.endAtMs

export function withinBounds(times: DueTimes, bounds: ScheduleBounds): DueTimes {
  if (hasSameBounds(bounds, {})) return times
  const { startAtMs = 0, endAtMs = timeMaxMs } = bounds
  return {
    next(afterMs) {
      const atMs = times.next(Math.max(afterMs, startAtMs - 1))
      return atMs !== undefined && atMs <= endAtMs ? atMs : undefined
    },
    last(afterMs, untilMs) {
      const fromMs = Math.max(afterMs, startAtMs - 1)
      const toMs = Math.min(untilMs, endAtMs)
      return fromMs < toMs ? times.last(fromMs, toMs) : undefined
    },
  }
}

/** Returns `throughMs` after a change of bounds. Past times that the old bounds excluded were not missed, so they are passed over. */
export function passOverExcluded(
  before: ScheduleBounds,
  after: ScheduleBounds,
  throughMs: number,
  nowMs: number,
): number {
  if (hasSameBounds(before, after)) return throughMs
  const { startAtMs = 0, endAtMs = timeMaxMs } = before
  const isReopened = endAtMs < Math.min(nowMs, after.endAtMs ?? nowMs)
  return Math.max(throughMs, isReopened ? nowMs : Math.min(nowMs, startAtMs - 1))
}
