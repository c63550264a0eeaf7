/**
 * Log line parser: finds time, level, message and trace id in JSON lines (pino, winston, ECS) and in plain text.
 */

export type LogLevel = 'debug' | 'info' | 'warn' | 'error'

/** The order is a format. */
export const levels: readonly LogLevel[] = ['debug', 'info', 'warn', 'error']

export interface ParsedLine {
  readonly atMs: number | undefined
  readonly level: LogLevel
  readonly text: string
  readonly trace: string | undefined
}

/** A time without a zone could mean anything, so it does not count. */
const timePattern = /\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)/
const levelPattern =
  /(?:^|[\s[=])(?:(debug)|(info|notice)|(warn|warning)|(\w*error|fatal|panic|crit|critical|emerg))(?=$|[\s\]:])/i
const tracePattern = /trace[\w.-]{0,6}["=: ]{1,4}(?:00-)?([0-9a-f]{32})\b/i

function levelOf(value: unknown): LogLevel {
  if (typeof value === 'number') {
    return levels[Math.min(3, Math.max(0, Math.floor(value / 10) - 2))] as LogLevel
  }
  if (value === 'trace') return 'debug'
  const found = typeof value === 'string' ? levelPattern.exec(value.slice(0, 100)) : null
  return levels.find((_, index) => found?.[index + 1]) ?? 'info'
}

function timeOf(value: unknown): number | undefined {
  if (typeof value === 'string') {
    return Date.parse(timePattern.exec(value.slice(0, 45))?.[0] ?? '') || undefined
  }
  // Seconds or milliseconds since 1970. A smaller number is a duration.
  if (typeof value !== 'number' || value < 1e9 || value >= 1e13) return undefined
  return Math.floor(value < 1e10 ? value * 1_000 : value)
}

function fieldsOf(raw: string): Readonly<Record<string, unknown>> | undefined {
  try {
    return raw.startsWith('{') ? JSON.parse(raw) : undefined
  } catch {
    return undefined
  }
}

export function parseLine(raw: string): ParsedLine {
  const fields = fieldsOf(raw)
  const trace = tracePattern.exec(raw)?.[1]?.toLowerCase()
  if (fields === undefined) return { atMs: timeOf(raw), level: levelOf(raw), text: raw, trace }
  const message = fields.msg ?? fields.message
  return {
    atMs: timeOf(fields.time ?? fields.timestamp ?? fields['@timestamp'] ?? fields.ts),
    level: levelOf(fields.level ?? fields.severity ?? fields['log.level']),
    text: typeof message === 'string' ? message : raw,
    trace,
  }
}

/** `order-1` for `logs/order-1.log`. */
export const processOf = (file: string): string => file.replace(/^.*\/|\.[a-z]+$/g, '')
