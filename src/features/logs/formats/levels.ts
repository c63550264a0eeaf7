/**
 * The level that a log line states, in the words and numbers of common loggers.
 */

export type LogLevel = 'debug' | 'info' | 'warn' | 'error'

/** The order is part of the stored format. */
export const levels: readonly LogLevel[] = ['debug', 'info', 'warn', 'error']

const names: Readonly<Record<LogLevel, string>> = {
  debug: 'trace debug verbose silly fine finer finest dbg dbug trc trce vrb',
  info: 'info information inf notice note log http default',
  warn: 'warn warning wrn',
  error:
    'error err eror erro fail fatal fata ftl crit critical severe panic dpanic alert emerg emergency',
}
const byName = new Map(
  levels.flatMap((level) => names[level].split(' ').map((name) => [name, level] as const)),
)
const byLetter: Readonly<Record<string, LogLevel>> = {
  D: 'debug',
  I: 'info',
  W: 'warn',
  E: 'error',
  F: 'error',
}

function levelOfSyslog(severity: number): LogLevel {
  if (severity < 4) return 'error'
  if (severity === 4) return 'warn'
  return severity < 7 ? 'info' : 'debug'
}

/** Syslog and GELF count down from 7, pino up from 10, and Monolog up from 100. */
function levelOfNumber(value: number): LogLevel {
  if (value < 10) return levelOfSyslog(value)
  const rank = value < 100 ? value / 10 - 2 : value / 100 - 1
  return levels[Math.min(3, Math.max(0, Math.floor(rank)))] as LogLevel
}

export function levelOfField(value: unknown): LogLevel | undefined {
  if (typeof value === 'number') return levelOfNumber(value)
  if (typeof value !== 'string' || value.length > 100) return undefined
  if (/^\d+$/.test(value)) return levelOfNumber(Number(value))
  if (/^[DIWEF]\d?$/.test(value)) return byLetter[value[0] as string]
  return byName.get(value.trim().toLowerCase()) ?? levelOfText(value)
}

const headLength = 200
const word = /[A-Za-z]{3,}/g
/** A quoted request, as in an access log, can hold any word. */
const request = /"[A-Z]{3,7} \S* HTTP\//
const thrown =
  /(?:^|[\s[])[\w.$]*(?:Error|Exception)(?:$|:| \[)|^(?:Traceback \(|Exception in thread |Unhandled exception)/

/** Whether a level's name stands here as a level, and not as a word of the message. */
function isMarked(head: string, name: string, at: number): boolean {
  const before = head[at - 1] ?? ' '
  const after = head[at + name.length] ?? ' '
  if (/^(http|default)$/i.test(name) || !/[\s[(<|.:="]/.test(before)) return false
  // Celery has the process after the level, and structlog pads it.
  if (after === '/' && name === name.toUpperCase()) return /\d: $/.test(head.slice(0, at))
  if (before === '[' && /^ +\]/.test(head.slice(at + name.length))) return true
  if (name === name.toUpperCase()) return /[\s\])>|:[,"]/.test(after)
  if (/^(log|note|fine|alert)$/i.test(name) && after !== ']') return false
  if (/\b(level|lvl|severity)="?$/.test(head.slice(Math.max(0, at - 10), at))) return true
  if (/[[:<(|]/.test(before)) return /[\]>)|]/.test(after)
  // A column of its own, or the first word after the time.
  const isFirst = /^[\s\d:.,+/[\]TZ-]*$/.test(head.slice(0, at))
  return /\s/.test(before) && (after === ':' || after === '\t' || (isFirst && after === ' '))
}

/** The first level in the start of a line of text. */
export function levelOfText(text: string): LogLevel | undefined {
  const [line = ''] = text.slice(0, headLength).split('\n', 1)
  const [, priority, letter] = /^(?:<(\d{1,3})>|([IWEF])\d{4} \d\d:)/.exec(line) ?? []
  if (priority !== undefined) return levelOfSyslog(Number(priority) % 8)
  if (letter !== undefined) return byLetter[letter]
  const [head = ''] = line.split(request, 1)
  for (const { 0: name, index } of head.matchAll(word)) {
    const level = byName.get(name.toLowerCase())
    if (level !== undefined && isMarked(head, name, index)) return level
  }
  return thrown.test(head) ? 'error' : undefined
}
