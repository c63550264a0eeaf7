/**
 * Rate limiting of log lines. Only the first few similar events are written. The rest are counted and summarized in one line
 * at the end of the interval, so that an outage does not flood the log and hide its cause.
 */
import { describeEvent, type EventLevel, levelOf } from './event-catalogue.ts'
import { eventSentence, formatDuration, oneLine } from './event-sentence.ts'
import type { Fields } from './observer.ts'

/** The most lines for one group in one interval. */
const linesMax = 5
/** The most groups in one interval. Further events share an overflow group. */
const groupsMax = 50
export const intervalMs = 10_000

interface EventGroup {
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
  takeSummaries(): string[]
}

/** @param wallMs gives the timestamp of each line. */
export function eventLines(wallMs: () => number): EventLines {
  const groups = new Map<string, EventGroup>()
  let others = overflowGroup()

  /** A group is the events of one name and level about the same queue, saga, service or lock. */
  function findGroup(name: string, level: EventLevel, fields: Fields): EventGroup {
    const about = subjectOf(fields)
    const key = `${level} ${name} ${about}`
    const existing = groups.get(key)
    if (existing !== undefined) return existing
    if (groups.size >= groupsMax) return others
    const group = { lines: 0, more: 0, level, what: `like this (${name} ${about})` }
    groups.set(key, group)
    return group
  }

  const linePrefix = (level: string): string =>
    `${new Date(wallMs()).toISOString()} holdfast ${level}: `

  return {
    line(name, fields = {}) {
      const level = levelOf(name, fields)
      const isLogged = level === 'warn' || level === 'error' || describeEvent(name)?.isRecovery
      if (!isLogged) return undefined
      const group = findGroup(name, level, fields)
      if (group.lines >= linesMax) {
        group.more += 1
        return undefined
      }
      group.lines += 1
      return (
        linePrefix(level) +
        eventSentence(name, fields) +
        (group.lines === 1 ? formatStack(fields) : '')
      )
    },
    takeSummaries() {
      const lines = [...groups.values(), others]
        .filter(({ more }) => more > 0)
        .map(({ level, what, more }) => {
          return `${linePrefix(level)}… ${more} more ${what} in the last ${formatDuration(intervalMs)}`
        })
      others = overflowGroup()
      groups.clear()
      return lines
    },
  }
}

/** Indented below the first of equal lines. Holdfast's own errors explain themselves, and get none. */
function formatStack({ errorStack, errorOutcome }: Fields): string {
  if (typeof errorStack !== 'string' || errorOutcome !== undefined) return ''
  const lines = errorStack
    .split('\n')
    .filter((line) => /^(\s+at |Caused by: |Contains: )/.test(line))
  return lines.map((line) => `\n    ${oneLine(line)}`).join('')
}

const overflowGroup = (): EventGroup => ({
  lines: 0,
  more: 0,
  level: 'warn',
  what: 'of other kinds',
})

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
