/**
 * Field mapping: which parts of a document are searched as text, and which are values for filters, facets and sorting.
 * Values are accepted as SQL clients return them.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireDataNumber,
  requireInteger,
  requireLength,
  requireList,
  requireObject,
  requireOneOf,
  requireWellFormed,
  shownType,
  shownValue,
} from '../../core/options/arguments.ts'
import type { FieldValue } from '../../core/ports/search/search-store.ts'
import { parseInstant } from '../../core/runtime/text/instant.ts'
import { utf8SortKey } from '../../core/runtime/text/utf8-order.ts'

/** A field holds one value or a list. `date` holds a `Date`, ISO 8601 text or milliseconds. */
export type FieldKind = 'text' | 'keyword' | 'number' | 'date'

export interface FieldOptions {
  /** How the field is indexed. */
  readonly kind: FieldKind
  /**
   * For `text`: each word of this field counts as this many in the ranking. A whole number, 1 to 10.
   * @defaultValue 1
   */
  readonly weight?: number
}

export type Fields = ReadonlyMap<string, Required<FieldOptions>>

/** The most characters of a document as JSON. */
export const documentLengthMax = 262_144
export const numberMax: number = Number.MAX_VALUE

/** Sorted by name. @throws {InvalidArgumentError} */
export function validateFields(subject: string, fields: object): Fields {
  requireObject(`fields of ${subject}`, fields)
  const entries = Object.entries(fields).sort(([one], [other]) => (one < other ? -1 : 1))
  requireList(`fields of ${subject}`, entries, 64)
  return new Map(entries.map(([name, field]) => [name, validateField(subject, name, field)]))
}

function validateField(
  index: string,
  name: string,
  field: FieldKind | FieldOptions,
): Required<FieldOptions> {
  if (!/^[A-Za-z]\w{0,59}$/.test(name)) {
    throw new InvalidArgumentError(
      `a field of ${index} is ${shownValue(name)}; expected a letter, then up to 59 letters, digits or "_"`,
    )
  }
  const subject = `field "${name}" of ${index}`
  const options = typeof field === 'object' && field !== null ? field : { kind: field }
  const { kind, weight = 1, ...others } = options as FieldOptions
  const [other] = Object.keys(others)
  if (other !== undefined)
    throw new InvalidArgumentError(`${subject} has ${shownValue(other)}; expected kind and weight`)
  requireOneOf(subject, kind, ['text', 'keyword', 'number', 'date'])
  if (kind !== 'text' && weight !== 1)
    throw new InvalidArgumentError(`${subject} has a weight; expected one only for the kind "text"`)
  requireInteger(`weight of ${subject}`, weight, 1, 10)
  return { kind, weight }
}

/** Text that every engine gives back as it was. @throws {InvalidArgumentError} */
export function requireStorable(subject: string, text: string, lengthMax: number): void {
  requireLength(subject, text, lengthMax)
  requireWellFormed(subject, text)
  if (text.includes('\0'))
    throw new InvalidArgumentError(`${subject} has a NUL character; expected text without one`)
}

const decimal = /^[+-]?(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?$/i

/** A filter would take a rounded id for its neighbours. */
function requireExactInteger(subject: string, value: unknown, number: number): void {
  if (typeof value === 'number' || Math.abs(number) <= Number.MAX_SAFE_INTEGER) return
  const digits = /^([+-]?\d+)(?:\.0*)?$/.exec(String(value))?.[1]
  if (digits === undefined || BigInt(digits) === BigInt(number)) return
  throw new InvalidArgumentError(
    `${subject} is an integer that a 64-bit float would round; expected the kind "keyword" for such a field`,
  )
}

/** @throws {InvalidArgumentError} */
export function toNumber(subject: string, kind: FieldKind, value: unknown): number {
  const isDecimal = typeof value === 'string' && value.length <= 400 && decimal.test(value)
  if (kind === 'number') {
    const number = isDecimal || typeof value === 'bigint' ? Number(value) : (value as number)
    requireDataNumber(subject, number, numberMax)
    requireExactInteger(subject, value, number)
    return number
  }
  const timeMs = toTimeMs(value)
  if (!Number.isNaN(timeMs)) return timeMs
  throw new InvalidArgumentError(
    `${subject} is ${shownType(value)}; expected a Date, milliseconds or ISO 8601`,
  )
}

/** A time without a zone is read as UTC, so that the zone of the process does not matter. */
function toTimeMs(value: unknown): number {
  const isDigits = typeof value === 'string' && /^\d{12,15}$/.test(value)
  if (typeof value === 'string' && !isDigits)
    return parseInstant(value) ?? parseInstant(`${value}Z`) ?? Number.NaN
  const isTime = value instanceof Date || ['number', 'bigint', 'string'].includes(typeof value)
  return isTime ? new Date(Number(value)).getTime() : Number.NaN
}

function toText(subject: string, value: unknown): string {
  if (typeof value === 'string') return value
  if (value instanceof Date || value instanceof URL) return toText(subject, value.toJSON())
  if (typeof value === 'boolean' || typeof value === 'bigint' || Number.isFinite(value))
    return String(value)
  throw new InvalidArgumentError(
    `${subject} is ${shownType(value)}; expected text, a number or a boolean`,
  )
}

/** @throws {InvalidArgumentError} */
export function toFieldValue(subject: string, kind: FieldKind, value: unknown): FieldValue {
  if (kind !== 'keyword') return toNumber(subject, kind, value)
  const keyword = toText(subject, value)
  requireStorable(subject, keyword, 200)
  return keyword
}

/** The order of `sort`: numbers by size, and keywords by their UTF-8 bytes. */
export function compareValues(one: FieldValue, other: FieldValue): number {
  if (one === other) return 0
  if (typeof one === 'number') return one < Number(other) ? -1 : 1
  return utf8SortKey(one) < utf8SortKey(String(other)) ? -1 : 1
}

/** The items of a list or set, or the one value, without nulls. */
function itemsOf(document: unknown, name: string): readonly unknown[] {
  const value: unknown = Object(document)[name] ?? []
  if (!Array.isArray(value) && !(value instanceof Set)) return [value]
  return [...value].filter((item) => (item ?? null) !== null)
}

export const textsOf = (document: unknown, name: string): readonly string[] =>
  itemsOf(document, name).map((item) => {
    const text = toText(`text field "${name}"`, item)
    requireLength(`text field "${name}"`, text, documentLengthMax)
    return text
  })

export function valuesOf(document: unknown, name: string, kind: FieldKind): FieldValue[] {
  const subject = `${kind} field "${name}"`
  const values = itemsOf(document, name).map((item) => toFieldValue(subject, kind, item))
  return values.length > 1 ? [...new Set(values)].sort(compareValues) : values
}
