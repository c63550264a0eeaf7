/**
 * The UTC offsets of a time zone and the instants at which they change, from the platform's time zone database.
 */

export interface TimeZone {
  /** Local time minus UTC at this instant. */
  offsetMs(atMs: number): number
  /**
   * The first instant in `(afterMs, untilMs]` with a new offset. Both are whole seconds, at most two days apart: no zone
   * changes its offset and changes it back within that time.
   */
  transition(afterMs: number, untilMs: number): number | undefined
}

/** @throws {RangeError} there is no such zone. */
export function loadTimeZone(timeZone: string): TimeZone {
  const format = new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' })

  function offsetMs(atMs: number): number {
    const match = /GMT([-+−])(\d+):(\d+)(?::(\d+))?/.exec(format.format(atMs))
    if (match === null) return 0
    const [, sign, hours, minutes, seconds = 0] = match
    const totalSeconds = Number(hours) * 3_600 + Number(minutes) * 60 + Number(seconds)
    return (sign === '+' ? 1_000 : -1_000) * totalSeconds
  }

  return {
    offsetMs,
    transition(afterMs, untilMs) {
      const before = offsetMs(afterMs)
      if (offsetMs(untilMs) === before) return undefined
      let low = afterMs
      let high = untilMs
      while (high - low > 1_000) {
        const middle = low + Math.floor((high - low) / 2_000) * 1_000
        if (offsetMs(middle) === before) low = middle
        else high = middle
      }
      return high
    },
  }
}
