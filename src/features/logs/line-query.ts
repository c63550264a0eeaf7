/**
 * The filters of `find` and `count`, and their checks.
 */
import {
  requireLength,
  requireOneOf,
  requireOptions,
  requireText,
} from '../../core/options/arguments.ts'
import type { Waiting } from '../../core/ports/node.ts'
import { refuse } from './files/sources.ts'
import { fieldsOf, type LogLevel, levels } from './line-parser.ts'
import type { LineQuery } from './line-search.ts'
import { clockSkewMaxMs } from './line-times.ts'
import { textFilter } from './text-filter.ts'

export interface LogFilter extends Waiting {
  /** Only lines from this time on. */
  readonly since?: Date | undefined
  /** Only lines before this time. */
  readonly until?: Date | undefined
  /** Only lines of exactly this level. */
  readonly level?: LogLevel | undefined
  /** Only lines of this level or a more severe one. */
  readonly levelMin?: LogLevel | undefined
  /** A trace id of 32 hex digits, or at least its first 8. The index has only whole ids, so a part is slower to find. */
  readonly trace?: string | undefined
  /** Only lines of this process: the `service` of their file, or its name without folder and extension. */
  readonly process?: string | undefined
  /** Only lines of this machine. */
  readonly machine?: string | undefined
  /**
   * Only JSON lines whose fields have these values. `'res.status'` is a nested field. Values are compared as text, so 500
   * equals `'500'`. Range: up to 32 fields.
   */
  readonly where?: Readonly<Record<string, string | number | boolean | null>> | undefined
}

const termsMax = 32

const isScalar = (value: unknown): boolean =>
  value === null || ['string', 'number', 'boolean'].includes(typeof value)

/** A point in `path` can be part of a name, as in `{"http.status":500}`. One element of a list is enough. */
function hasValue(fields: unknown, path: string | undefined, expected: string): boolean {
  if (Array.isArray(fields)) return fields.some((element) => hasValue(element, path, expected))
  if (path === undefined) return isScalar(fields) && `${fields}` === expected
  return Object.entries(typeof fields === 'object' ? (fields ?? {}) : {}).some(([name, value]) =>
    name === path
      ? hasValue(value, undefined, expected)
      : path.startsWith(`${name}.`) && hasValue(value, path.slice(name.length + 1), expected),
  )
}

function fieldFilter(where: LogFilter['where']): ((raw: string) => boolean) | undefined {
  requireOptions('where', where)
  const entries = Object.entries(where ?? {})
  if (entries.length > termsMax) refuse('where', where, `at most ${termsMax} fields`)
  for (const [path, value] of entries) {
    if (!isScalar(value)) refuse(`"${path}" of where`, value, 'a string, number, boolean or null')
  }
  if (entries.length === 0) return undefined
  return (raw) => {
    const fields = fieldsOf(raw)
    return entries.every(([path, value]) => hasValue(fields, path, `${value}`))
  }
}

function requireDate(subject: string, value: Date | undefined): void {
  if (value !== undefined && (!(value instanceof Date) || Number.isNaN(+value)))
    refuse(subject, value, 'a valid Date')
}

function traceStartFilter(trace = ''): ((line: string) => boolean) | undefined {
  if (trace === '' || trace.length === 32) return undefined
  const id = new RegExp(`(?<![\\da-f])${trace}[\\da-f]{${32 - trace.length}}(?![\\da-f])`, 'i')
  return (line) => id.test(line)
}

export function parseQuery(
  text: string,
  filter: LogFilter,
  nowMs: number,
  retainMs: number,
): LineQuery {
  requireLength('text', text, 1_000)
  requireOptions('options of the search', filter)
  const { since, until, level, levelMin = 'debug', trace, process, machine, signal } = filter
  requireDate('since', since)
  requireDate('until', until)
  if (level !== undefined) requireOneOf('level', level, levels)
  requireOneOf('levelMin', levelMin, levels)
  if (process !== undefined) requireText('process', process, 255)
  if (machine !== undefined) requireText('machine', machine, 253)
  if (trace !== undefined && !(typeof trace === 'string' && /^[\da-f]{8,32}$/i.test(trace))) {
    refuse('trace', trace, '8 to 32 hex digits')
  }
  const { words, matches } = textFilter(`${text} ${trace?.length === 32 ? trace : ''}`)
  if (words.length > termsMax) refuse('text', text, `at most ${termsMax} words`)
  return {
    words,
    tests: [matches, fieldFilter(filter.where), traceStartFilter(trace)].filter(
      (test) => test !== undefined,
    ),
    trace: trace?.toLowerCase(),
    levels: levels.slice(levels.indexOf(levelMin)).filter((one) => one === (level ?? one)),
    process,
    machine,
    sinceMs: Math.max(0, since?.getTime() ?? 0, nowMs - retainMs),
    untilMs: Math.min(nowMs + clockSkewMaxMs, (until?.getTime() ?? Number.POSITIVE_INFINITY) - 1),
    signal,
  }
}
