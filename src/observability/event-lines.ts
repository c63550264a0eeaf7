/**
 * Rate limiting of log lines. Only the first few similar events are written. The rest are counted and summarized in one line
 * at the end of the interval, so that an outage does not flood the log and hide its cause.
 */
import { describeEvent, type EventLevel, levelOf } from './event-catalogue.ts'
import { duration, eventSentence, oneLine } from './event-sentence.ts'
import type { Fields } from './observer.ts'

/** The most lines for one group in one interval. */
const linesMax = 5
/** The most groups in one interval. Further events share an overflow group. */
const kindsMax = 50
export const intervalMs = 10_000

interface Kind {
  lines: number
  more: number
  readonly level: EventLevel
  readonly what: string
}

export interface EventLines {
  /** @returns the line, or `undefined` if the event's level is not logged or the line is suppressed. */
  line(name: string, fields?: Fields): string | undefined
  /**
   * Ends the interval.
   * @returns a line for each group with suppressed events.
   */
  gathered(): string[]
}

/** @param wallMs gives the timestamp of each line. */
export function eventLines(wallMs: () => number): EventLines {
  const kinds = new Map<string, Kind>()
  let others = otherKinds()

  /** A group is the events of one name and level about the same queue, saga, service or lock. */
  function kindOf(name: string, level: EventLevel, fields: Fields): Kind {
    const about = subjectOf(fields)
    const key = `${level} ${name} ${about}`
    const known = kinds.get(key)
    if (known !== undefined) return known
    if (kinds.size >= kindsMax) return others
    const kind = { lines: 0, more: 0, level, what: `like this (${name} ${about})` }
    kinds.set(key, kind)
    return kind
  }

  const opening = (level: string): string =>
    `${new Date(wallMs()).toISOString()} holdfast ${level}: `

  return {
    line(name, fields = {}) {
      const level = levelOf(name, fields)
      const isLoud = level === 'warn' || level === 'error' || describeEvent(name)?.isRecovery
      if (!isLoud) return undefined
      const kind = kindOf(name, level, fields)
      if (kind.lines >= linesMax) {
        kind.more += 1
        return undefined
      }
      kind.lines += 1
      return (
        opening(level) + eventSentence(name, fields) + (kind.lines === 1 ? stackOf(fields) : '')
      )
    },
    gathered() {
      const lines = [...kinds.values(), others]
        .filter(({ more }) => more > 0)
        .map(({ level, what, more }) => {
          return `${opening(level)}… ${more} more ${what} in the last ${duration(intervalMs)}`
        })
      others = otherKinds()
      kinds.clear()
      return lines
    },
  }
}

/** Indented below the first of equal lines. Holdfast's own errors explain themselves, and get none. */
function stackOf({ errorStack, errorOutcome }: Fields): string {
  if (typeof errorStack !== 'string' || errorOutcome !== undefined) return ''
  const lines = errorStack
    .split('\n')
    .filter((line) => /^(\s+at |Caused by: |Contains: )/.test(line))
  return lines.map((line) => `\n    ${oneLine(line)}`).join('')
}

const otherKinds = (): Kind => ({ lines: 0, more: 0, level: 'warn', what: 'of other kinds' })

const subjects = [
  'queue',
  'saga',
  'service',
  'policy',
  'name',
  'part',
  'path',
  'operation',
  'task',
  'subject',
] as const

function subjectOf(fields: Fields): string {
  for (const subject of subjects) {
    const value = fields[subject]
    if (typeof value === 'string') return value.length > 100 ? value.slice(0, 100) : value
  }
  return ''
}
