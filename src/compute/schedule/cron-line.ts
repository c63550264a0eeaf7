/**
 * The cron line of a schedule as its record keeps it, and from when a changed one counts.
 */
import { type DueTimes, dueTimes } from '../../primitives/cron/due-times.ts'

export interface CronLine {
  readonly cron: string
  readonly timeZone: string
}

export function isSameLine(one: CronLine | undefined, other: CronLine): boolean {
  return one?.cron === other.cron && one.timeZone === other.timeZone
}

/**
 * The instant after which the due times of a process count, if the record has another line or none.
 * @param seenMs when this process first read the record.
 */
export function countsAfterMs(
  times: DueTimes,
  stored: { readonly throughMs: number; readonly line?: CronLine | undefined },
  seenMs: number,
): number {
  const { throughMs, line } = stored
  if (throughMs >= seenMs) return throughMs
  // Release 0.2 stores no line. If its last run is a due time of ours, the line is taken to be the same.
  if (line === undefined) return isDue(times, throughMs) ? throughMs : seenMs
  const missedMs = times.last(throughMs, seenMs)
  return missedMs !== undefined && wasDue(line, missedMs) ? missedMs - 1 : seenMs
}

function isDue(times: DueTimes, atMs: number): boolean {
  return times.next(atMs - 1) === atMs
}

function wasDue({ cron, timeZone }: CronLine, atMs: number): boolean {
  try {
    return isDue(dueTimes(cron, timeZone, atMs - 1), atMs)
  } catch {
    return false // the line has no due time left, or this process does not know its zone
  }
}
