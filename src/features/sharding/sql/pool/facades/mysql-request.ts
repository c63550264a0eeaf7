/**
 * Turns the arguments of a mysql2 call into a request with one `?` for each value. Values stay out of the text, so that its plan
 * is cached, and the real connection escapes them for its SQL mode.
 */
import { InvalidArgumentError } from '../../../../../core/errors/errors.ts'
import { shownValue } from '../../../../../core/options/arguments.ts'
import type { SqlRequest } from '../types.ts'
import { type Options, pick } from './shared.ts'

export interface Formatter {
  format(text: string, values: unknown, stringifyObjects?: unknown, timezone?: unknown): string
  escape(value: unknown, stringifyObjects?: unknown, timezone?: unknown): string
  escapeId(name: unknown): string
}

/** The options of a connection that mysql2 also takes for one statement. */
export const rowOptions: readonly string[] = [
  'rowsAsArray',
  'nestTables',
  'typeCast',
  'supportBigNumbers',
  'bigNumberStrings',
  'decimalNumbers',
  'dateStrings',
  'jsonStrings',
  'timezone',
]
const statementOptions = [...rowOptions, 'timeout']

/** Matches quoted text and comments too, in order to skip them. */
const placeholders =
  /'[^'\\]*(?:\\.[^'\\]*)*'|"[^"\\]*(?:\\.[^"\\]*)*"|`[^`]*`|\/\*.*?\*\/|(?:#|--(?=\s))[^\n]*|(\?+)|:(\d+|[a-z]\w*)/gis

function toPositional(sql: string, byName: Options): [string, unknown[]] {
  const values: unknown[] = []
  let position = 0
  const text = sql.replace(placeholders, (match, marks?: string, name?: string) => {
    if (marks === undefined && name === undefined) return match
    values.push(byName[name ?? position++])
    return marks ?? '?'
  })
  return [text, values]
}

const isRaw = (value: object): boolean => typeof Object(value).toSqlString === 'function'

/** Whether mysql2 may write it as more than one literal. */
function isCompound(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false
  if (Array.isArray(value) || isRaw(value)) return true
  // A date or a buffer has a text of its own. A plain object becomes a list of assignments.
  return typeof value.toString !== 'function' || value.toString === Object.prototype.toString
}

/** A statement with more values is hardly sent twice, so parameters would only cost memory. */
const cachedValuesMax = 10_000

const countValues = (value: unknown): number =>
  Array.isArray(value) ? value.reduce((count: number, one) => count + countValues(one), 0) : 1

/** Whether its literal is short, and the same in each SQL mode and time zone. */
const isInlinable = (value: unknown): boolean =>
  typeof value === 'string'
    ? /^[^\p{Cc}'"\\?]{0,256}$/u.test(value)
    : value === null || typeof value === 'boolean' || Number.isFinite(value)

const isInlinableList = (value: unknown): boolean =>
  Array.isArray(value) && value.every((one) => isInlinable(one) || isInlinableList(one))

/**
 * Stands for a scalar while mysql2 formats the statement. It writes a `?` and appends its value to `written`, so the values
 * end up in the order of the text. It is a class, because a bulk insert makes many, and closures are larger.
 */
class Marker {
  readonly #value: unknown
  readonly #written: unknown[]

  constructor(value: unknown, written: unknown[]) {
    this.#value = value
    this.#written = written
  }

  toSqlString(): string {
    this.#written.push(this.#value)
    return '?'
  }
}

/** Lets mysql2 write names, lists and assignments, with a new `?` in the place of each scalar. */
function expand(
  formatter: Formatter,
  sql: string,
  given: readonly unknown[],
  stringifyObjects: unknown,
): [string, unknown[]] {
  const values: unknown[] = []
  const isBulk = countValues(given) > cachedValuesMax
  function mark(value: unknown): unknown {
    if (isBulk && (isInlinable(value) || isInlinableList(value))) return value
    if (!isCompound(value)) return new Marker(value, values)
    if (isRaw(value)) return value
    if (Array.isArray(value) || value instanceof Set) return [...value].map(mark)
    if (value instanceof Map) return new Map([...value].map(([key, one]) => [key, mark(one)]))
    const fields = Object.entries(value).filter(([, one]) => typeof one !== 'function')
    return { ...value, ...Object.fromEntries(fields.map(([key, one]) => [key, mark(one)])) }
  }
  const kinds: string[] = []
  for (const [, marks] of sql.matchAll(placeholders)) if (marks) kinds.push(marks)
  const marked = given.map((value, at) => (kinds[at] === '??' ? value : mark(value)))
  return [formatter.format(sql, marked, stringifyObjects), values]
}

/** @param config of the connection. @param defaults its row options that the real pools do not have. */
export function toRequest(
  formatter: Formatter,
  config: Options,
  defaults: Options,
  statement: Options,
  isPrepared: boolean,
): SqlRequest {
  const { sql, namedPlaceholders = config.namedPlaceholders } = statement
  if (typeof sql !== 'string')
    throw new InvalidArgumentError(`sql of the query is ${shownValue(sql)}; expected SQL`)
  const given = statement.values ?? []
  let text = sql
  let values: unknown[] = Array.isArray(given) ? given : [given]
  if (namedPlaceholders && !Array.isArray(given)) [text, values] = toPositional(sql, Object(given))
  // `??` stands for a name. The server gets the values of a prepared statement as they are.
  const isFormatted = !isPrepared && values.length > 0
  if (isFormatted && (text.includes('??') || values.some(isCompound)))
    [text, values] = expand(formatter, text, values, config.stringifyObjects)
  const { timezone } = defaults
  // mysql2 would write a date in the time zone of the real connection.
  if (timezone !== undefined) {
    values = values.map((value) =>
      value instanceof Date && !Number.isNaN(value.getTime())
        ? formatter.escape(value, false, timezone).slice(1, -1)
        : value,
    )
  }
  const options = { ...defaults, ...pick(statement, statementOptions) }
  return { text, values, options, isPrepared, isSingle: isPrepared || !config.multipleStatements }
}
