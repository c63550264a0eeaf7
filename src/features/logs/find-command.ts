/**
 * The command `logs/<name>/find`: one page of lines for the console, and the counts of the last half hour.
 */

import type { Command } from '../../core/observability/observer.ts'
import type { Page } from '../../core/ports/node.ts'
import type { Clock } from '../../core/runtime/clock.ts'
import { minuteMs } from './chunk.ts'
import type { LogStats } from './collector.ts'
import type { LogFilter } from './line-query.ts'
import type { LevelCounts, LogLine } from './line-search.ts'

export interface FoundLogs extends LogStats {
  readonly lines: readonly (Omit<LogLine, 'at'> & { readonly atMs: number })[]
  /** For `after`, if there are older lines. */
  readonly next: string | undefined
  /** The counts of all lines, regardless of the search. The last minute is that of `nowMs`. */
  readonly minutes: readonly LevelCounts[]
  readonly nowMs: number
  readonly retainMs: number
}

interface Source {
  find(text: string, options?: LogFilter & Page): AsyncIterable<LogLine>
  stats(): LogStats
  readonly retainMs: number
  readonly clock: Clock
  byMinute(text: string, filter: LogFilter): Promise<ReadonlyMap<number, LevelCounts>>
}

const linesMax = 100
const minutesShown = 30
/** The length of the lines as JSON. A longer page ends early, so that it fits into a response. */
const pageLengthMax = 200_000

const truncate = (text: string): string => (text.length > 4_000 ? `${text.slice(0, 4_000)}…` : text)

export function findCommand({ find, byMinute, stats, retainMs, clock }: Source): Command {
  return async (input, { signal }): Promise<FoundLogs> => {
    const { text = '', level, levelMin, trace, process, machine, where, after } = Object(input)
    const filter = { level, levelMin, trace, process, machine, where, after, signal }
    // Read before the search, so that zero lag means the result has all that the collector has seen.
    const before = stats()
    const lines: FoundLogs['lines'][number][] = []
    let length = 0
    let next: string | undefined
    for await (const { at, ...line } of find(text, filter)) {
      if (lines.length === linesMax || length > pageLengthMax) {
        next = lines.at(-1)?.id
        break
      }
      lines.push({ ...line, atMs: +at, text: truncate(line.text), raw: truncate(line.raw) })
      length += JSON.stringify(lines.at(-1)).length
    }
    const nowMs = clock.wallMs()
    const firstMs = (Math.floor(nowMs / minuteMs) - minutesShown + 1) * minuteMs
    const counts = await byMinute('', { since: new Date(firstMs), signal })
    const minutes = Array.from(
      { length: minutesShown },
      (_, index) =>
        counts.get(firstMs + index * minuteMs) ?? { debug: 0, info: 0, warn: 0, error: 0 },
    )
    return { ...before, lines, next, minutes, nowMs, retainMs }
  }
}
