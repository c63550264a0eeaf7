/**
 * Field mapping: which parts of a document are searched as text, and which are values for filters and facets.
 */
import { InvalidArgumentError } from '../../errors.ts'
import {
  requireLength,
  requireList,
  requireNumber,
  requireObject,
  requireOneOf,
  requireOptions,
  requireWellFormed,
  shownValue,
} from '../../ports/arguments.ts'
import { hasPhrases, passagesOf } from '../../ports/search/phrases.ts'
import type {
  FieldValue,
  IndexedDocument,
  SearchConditions,
} from '../../ports/search/search-store.ts'
import { parseInstant } from '../../runtime/text/instant.ts'
import { indexedWords, type TextAnalysis } from './analysis.ts'
import { wordConditions } from './query-text.ts'

/** `text` and `keyword` hold a string or a list of them; `date` holds a `Date`, ISO 8601 text or milliseconds. */
export type FieldKind = 'text' | 'keyword' | 'number' | 'date'
export type Fields = ReadonlyMap<string, FieldKind>
export type Content = Pick<IndexedDocument, 'words' | 'breaks' | 'variants' | 'values'>

/** The most characters of a document as JSON. */
export const documentLengthMax = 262_144
const conditionsMax = 32
const numberMax = Number.MAX_VALUE

/** Sorted by name. @throws {InvalidArgumentError} */
export function validateFields(subject: string, fields: object): Fields {
  requireObject(`fields of ${subject}`, fields)
  const entries = Object.entries(fields).sort(([one], [other]) => (one < other ? -1 : 1))
  requireList(`fields of ${subject}`, entries, 64)
  for (const [name, kind] of entries) {
    if (!/^[A-Za-z]\w{0,59}$/.test(name)) {
      throw new InvalidArgumentError(
        `a field of ${subject} is ${shownValue(name)}; expected a letter, then up to 59 letters, digits or "_"`,
      )
    }
    requireOneOf(`field "${name}" of ${subject}`, kind, ['text', 'keyword', 'number', 'date'])
  }
  return new Map(entries)
}

/** Text that every engine gives back as it was. @throws {InvalidArgumentError} */
export function requireStorable(subject: string, text: string, lengthMax: number): void {
  requireLength(subject, text, lengthMax)
  requireWellFormed(subject, text)
  if (text.includes('\0'))
    throw new InvalidArgumentError(`${subject} has a NUL character; expected text without one`)
}

function toNumber(subject: string, kind: FieldKind, value: unknown): number {
  if (kind === 'number') {
    requireNumber(subject, value as number, -numberMax, numberMax)
    return value as number
  }
  const input = typeof value === 'string' ? parseInstant(value) : value
  const isDate = input instanceof Date || typeof input === 'number'
  const timeMs = isDate ? new Date(input).getTime() : Number.NaN
  if (!Number.isNaN(timeMs)) return timeMs
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(value)}; expected a Date, milliseconds, or ISO 8601 with its zone`,
  )
}

function toFieldValues(subject: string, kind: FieldKind, value: unknown): FieldValue[] {
  if (kind !== 'keyword') return [toNumber(subject, kind, value)]
  const keywords = [value]
    .flat()
    .map((item) => (typeof item === 'boolean' ? String(item) : (item as string)))
  for (const keyword of keywords) requireStorable(subject, keyword, 200)
  return [...new Set(keywords)]
}

const fieldOf = (document: unknown, name: string): unknown => Object(document)[name] ?? undefined

/** The items of a list, or the one text. */
export function textsOf(document: unknown, name: string): readonly string[] {
  const value = fieldOf(document, name) ?? []
  const texts = (Array.isArray(value) ? [value].flat() : [value]) as string[]
  for (const text of texts) requireLength(`text field "${name}"`, text, documentLengthMax)
  return texts
}

/** @throws {InvalidArgumentError} a field holds something else than its kind. */
export function extractContent(fields: Fields, analysis: TextAnalysis, document: unknown): Content {
  const texts: string[] = []
  const values: Record<string, FieldValue[]> = {}
  for (const [name, kind] of fields) {
    const value = fieldOf(document, name)
    if (kind === 'text') for (const text of textsOf(document, name)) texts.push(text)
    else if (value !== undefined)
      values[name] = toFieldValues(`${kind} field "${name}"`, kind, value)
  }
  return { values, ...indexedWords(analysis, texts) }
}

/** @throws {InvalidArgumentError} not a list of such fields. */
export function requireFields(
  subject: string,
  fields: Fields,
  names: readonly string[],
  holding: 'text' | 'values',
): void {
  if (Array.isArray(names) && names.length === 0) return
  requireList(subject, names, conditionsMax)
  const allowed = [...fields.keys()].filter(
    (name) => (fields.get(name) === 'text') === (holding === 'text'),
  )
  for (const name of names) {
    if (allowed.includes(name)) continue
    throw new InvalidArgumentError(
      `${subject} has ${shownValue(name)}; expected a field with ${holding}: ${allowed.join(', ') || 'the index has none'}`,
    )
  }
}

/** A filter without a value is refused: to leave it out would show one tenant the documents of all. */
export function buildConditions(
  fields: Fields,
  analysis: TextAnalysis,
  text: string,
  where: object,
): SearchConditions {
  requireLength('text to find', text, 1_000)
  requireOptions('where', where)
  requireFields('where', fields, Object.keys(where), 'values')
  const textConditions = wordConditions(analysis, text)
  if (textConditions.words.length > 0)
    requireList('words to find', textConditions.words, conditionsMax)
  const equal: [string, FieldValue][] = []
  const ranges: [string, number, number][] = []
  for (const [name, value] of Object.entries(where)) {
    const kind = fields.get(name) as FieldKind
    const subject = `where.${name}`
    if (kind !== 'keyword' && isRange(value)) {
      const bound = (input: unknown, open: number) =>
        input === undefined ? open : toNumber(subject, kind, input)
      ranges.push([name, bound(value.min, -numberMax), bound(value.max, numberMax)])
    } else {
      if (Array.isArray(value)) requireList(subject, value, conditionsMax)
      for (const item of toFieldValues(subject, kind, value)) equal.push([name, item])
    }
  }
  return { ...textConditions, equal, ranges }
}

function isRange(value: unknown): value is { min?: unknown; max?: unknown } {
  const keys = Object.keys(Object(value))
  return keys.length > 0 && keys.every((key) => key === 'min' || key === 'max')
}

export function matchesConditions(content: Content, conditions: SearchConditions): boolean {
  const { words, values } = content
  const hasAll = (wanted?: readonly string[]) => !!wanted?.every((word) => words.includes(word))
  return (
    (hasAll(conditions.words) || hasAll(conditions.otherWords)) &&
    hasPhrases(passagesOf(content), conditions) &&
    conditions.equal.every(([name, value]) => values[name]?.includes(value)) &&
    conditions.ranges.every(([name, min, max]) =>
      values[name]?.some((value) => Number(value) >= min && Number(value) <= max),
    )
  )
}
