/**
 * Rate limiting of log lines. Only the first few similar events are written. The rest are counted and summarized in one line
 * at the end of the interval, so that an outage does not flood the log and hide its cause.
 */

import { describeEvent, type EventLevel, levelOf } from './event-catalogue.ts'
import { eventSentence, formatDuration, oneLine } from './event-sentence.ts'
import type { Fields } from './observer.ts'
import { outageCause, sharedOutages } from './shared-outages.ts'

/** The most lines for one group in one interval. */
const linesMax = 5
/** The most groups in one interval. Further events share an overflow group. */
const groupsMax = 50
/** The most errors that the summary of an outage quotes. */
const errorsMax = 8
export const intervalMs = 10_000

interface EventGroup {
  lines: number
  more: number
  readonly level: EventLevel
  readonly what: string
  /** One suppressed error of each kind, if the group is an outage. */
  readonly errors: Map<string, string>
}

export interface EventLines {
  /** @returns the line, or `undefined` if the event's level is not logged or the line is suppressed. */
  line(name: string, fields?: Fields): string | undefined
  /**
   * Ends the interval.
   * @returns a line for each group with suppressed events.
   */
  takeSummaries(): string[]
  /** Whether any event was written or suppressed in this interval. */
  hasEvents(): boolean
}

/** @param wallMs gives the timestamp of each line. */
export function eventLines(wallMs: () => number): EventLines {
  const groups = new Map<string, EventGroup>()
  let others = overflowGroup()
  const outages = sharedOutages(causeOf, wallMs)

  function findGroup(name: string, level: EventLevel, fields: Fields): EventGroup {
    const what = describeGroup(name, level, fields)
    const key = `${level} ${what}`
    const existing = groups.get(key)
    if (existing !== undefined) return existing
    if (groups.size >= groupsMax) return others
    const group = { lines: 0, more: 0, level, what, errors: new Map() }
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
      const isDuplicate = outages.isDuplicate(name, level, fields)
      if (isDuplicate && level === 'info') return undefined
      const group = findGroup(name, level, fields)
      if (isDuplicate || group.lines >= linesMax) {
        group.more += 1
        const kind = isUnavailability(fields) ? outageCause(fields) : undefined
        if (kind !== undefined && group.errors.size < errorsMax)
          group.errors.set(kind, `${fields.task}: ${fields.error}`)
        return undefined
      }
      group.lines += 1
      return (
        linePrefix(level) +
        eventSentence(name, fields) +
        (group.lines === 1 ? formatStack(fields) : '')
      )
    },
    hasEvents: () => groups.size > 0,
    takeSummaries() {
      const lines = [...groups.values(), others]
        .filter(({ more }) => more > 0)
        .map(({ level, what, more, errors }) => {
          const examples = [...errors.values()].map((text) => `\n    ${oneLine(text)}`).join('')
          return `${linePrefix(level)}… ${more} more ${what} in the last ${formatDuration(intervalMs)}${examples}`
        })
      others = overflowGroup()
      groups.clear()
      return lines
    },
  }
}

const unavailableCodes = /^(unavailable|outcome-unknown|deadline-exceeded|busy)$/

function isUnavailability({ error, errorCode }: Fields): boolean {
  // A failed ping has no code.
  return typeof errorCode === 'string'
    ? unavailableCodes.test(errorCode)
    : typeof error === 'string' && error.includes('no answer to a ping')
}

/** One slow store causes many different timeouts. They count as one cause, and its summary quotes each. */
function causeOf(fields: Fields): string | undefined {
  const cause = outageCause(fields)
  return cause !== undefined && isUnavailability(fields) ? 'slow or unreachable' : cause
}

/** A group is the background failures with one cause, or the events of one name about the same queue, saga or service. */
function describeGroup(name: string, level: EventLevel, fields: Fields): string {
  const cause = level === 'warn' ? causeOf(fields) : undefined
  if (cause !== undefined) return `failures of background tasks (${oneLine(cause)})`
  return `like this (${togetherEvents.has(name) ? name : `${name} ${subjectOf(fields)}`})`
}

/** One outage causes these for many subjects at once. */
const togetherEvents = new Set(['leaseLost', 'leaseReleaseFailed', 'backgroundRecovered'])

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
  errors: new Map(),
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
