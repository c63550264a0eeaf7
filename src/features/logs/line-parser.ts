/**
 * Log line parser: finds time, level, message and trace id in JSON lines and in plain text, also inside the envelope of a
 * container runtime.
 */
import { parseExactJson } from '../../core/runtime/text/exact-json.ts'
import { jsonFields, unwrapLine } from './formats/envelopes.ts'
import { type LogLevel, levelOfField, levelOfText } from './formats/levels.ts'
import { isTimeInMessage, type LocalTime, timeOfField, timeOfText } from './formats/times.ts'

export { type LogLevel, levels } from './formats/levels.ts'

export interface ParsedLine {
  readonly atMs: number | undefined
  /** The time was found where a program may also put its own data, so it counts only if it is credible. */
  readonly isTimeGuessed: boolean
  readonly level: LogLevel
  readonly text: string
  readonly trace: string | undefined
}

const tracePattern = /trace[\w.-]{0,6}["=: ]{1,4}(?:00-)?([0-9a-f]{32})\b/i

/** Names come before numbers, whose scales differ. */
const levelFields = [
  'level_name',
  'levelname',
  'level',
  'severity',
  'log.level',
  'severityText',
  'severity_text',
  'Level',
  'LogLevel',
  'lvl',
  '@l',
  'PRIORITY',
]
const timeFields = [
  'time',
  'timestamp',
  '@timestamp',
  'ts',
  'datetime',
  'asctime',
  'Timestamp',
  '@t',
  'timeMillis',
  '__REALTIME_TIMESTAMP',
]
const messageFields = [
  'msg',
  'message',
  'Message',
  'MESSAGE',
  'short_message',
  'event',
  '@m',
  '@mt',
]

function readFirstField<Value>(
  fields: Readonly<Record<string, unknown>>,
  names: readonly string[],
  read: (value: unknown) => Value | undefined,
): Value | undefined {
  for (const name of names) {
    const result = fields[name] === undefined ? undefined : read(fields[name])
    if (result !== undefined) return result
  }
  return undefined
}

/** What `kubectl logs`, `docker compose logs` and syslog put before a program's line of JSON. */
const relayPrefix =
  /^(?:\[pod\/\S{1,400}\] |[\w.-]{1,100} +\| )?(?:\d{4}-\S{15,35} )?(?=\{")|^(?:<\d{1,3}>)?(?:\d{4}-\S{15,35}|\w{3} [ \d]\d [\d:]{8}) \S{1,255} \S{1,100}\[\d+\]: (?=\{")/

/** The `instant` of Log4j's JSON layout. */
function timeOfInstant(value: unknown): number | undefined {
  const { epochSecond, nanoOfSecond = 0 } = Object(value)
  return timeOfField(epochSecond * 1_000 + nanoOfSecond / 1e6)
}

const prefixOf = (text: string): string =>
  text[0] === '{' ? '' : (relayPrefix.exec(text)?.[0] ?? '')

/** @returns `undefined` if the program did not write JSON. */
export function fieldsOf(raw: string): Readonly<Record<string, unknown>> | undefined {
  const { text } = unwrapLine(raw)
  return jsonFields(text.slice(prefixOf(text).length), parseExactJson)
}

export function parseLine(raw: string, local?: LocalTime): ParsedLine {
  const { text, time } = unwrapLine(raw)
  // The time that a container runtime has put into its envelope wins over any in the line itself.
  const writtenMs = time === undefined ? undefined : timeOfText(time)
  const prefix = prefixOf(text)
  const fields = jsonFields(text.slice(prefix.length))
  const trace = tracePattern.exec(text)?.[1]?.toLowerCase()
  if (fields === undefined) {
    const atMs = writtenMs ?? timeOfText(text, local)
    const isTimeGuessed =
      writtenMs === undefined &&
      atMs !== undefined &&
      !/^\[?\d{4}-/.test(text) &&
      isTimeInMessage(text)
    return { atMs, isTimeGuessed, level: levelOfText(text) ?? 'info', text, trace }
  }
  const nested = (fields.log as { readonly level?: unknown } | null | undefined)?.level
  const message = readFirstField(fields, messageFields, (value) =>
    typeof value === 'string' ? value : undefined,
  )
  return {
    atMs:
      writtenMs ??
      readFirstField(fields, timeFields, (value) => timeOfField(value, local)) ??
      timeOfInstant(fields.instant) ??
      timeOfText(prefix.replace(/^\[pod\S+ |^\S+ +\| /, ''), local),
    // Programs also give their own data a `timestamp`, and a logger that writes none does not overwrite it.
    isTimeGuessed:
      writtenMs === undefined && fields.time === undefined && fields.timestamp !== undefined,
    level:
      readFirstField(fields, levelFields, levelOfField) ??
      levelOfField(nested) ??
      (prefix === '' ? undefined : levelOfText(prefix)) ??
      'info',
    text: message ?? text,
    trace,
  }
}

/** `order-1` for `logs/order-1.log`. */
export const processOf = (file: string): string => file.replace(/^.*\/|\.[a-z]+$/g, '')
