/**
 * Checks the fields that a search names, and turns `where` and `sort` into what the port takes.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireList,
  requireOneOf,
  requireOptions,
  shownValue,
} from '../../../core/options/arguments.ts'
import { passagesOf } from '../../../core/ports/search/phrases.ts'
import type {
  FieldValue,
  SearchConditions,
  SortKey,
} from '../../../core/ports/search/search-store.ts'
import { holds, substringOf, textConditionOf } from '../../../core/ports/search/text-conditions.ts'
import type { Content } from '../documents.ts'
import { type FieldKind, type Fields, numberMax, toFieldValue, toNumber } from '../fields.ts'

export type Filters = Pick<SearchConditions, 'equal' | 'anyOf' | 'ranges'>

const conditionsMax = 32
const anyLengthMax = 1_000
const sortLengthMax = 4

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
    (name) => (fields.get(name)?.kind === 'text') === (holding === 'text'),
  )
  for (const name of names) {
    if (allowed.includes(name)) continue
    throw new InvalidArgumentError(
      `${subject} has ${shownValue(name)}; expected a field with ${holding}: ${allowed.join(', ') || 'the index has none'}`,
    )
  }
}

function hasOnly<Key extends string>(
  value: unknown,
  ...allowed: Key[]
): value is Partial<Record<Key, unknown>> {
  const keys = typeof value === 'object' ? Object.keys(Object(value)) : []
  return keys.length > 0 && keys.every((key) => allowed.includes(key as Key))
}

/** A filter without a value is refused: to leave it out would show one tenant the documents of all. */
export function buildFilters(fields: Fields, where: object): Filters {
  requireOptions('where', where)
  requireFields('where', fields, Object.keys(where), 'values')
  const equal: [string, FieldValue][] = []
  const anyOf: [string, FieldValue[]][] = []
  const ranges: [string, number, number][] = []
  for (const [name, value] of Object.entries(where)) {
    const kind = fields.get(name)?.kind as FieldKind
    const subject = `where.${name}`
    const toValue = (item: unknown): FieldValue => toFieldValue(subject, kind, item)
    if (hasOnly(value, 'any')) {
      const items = value.any as readonly unknown[]
      if (!Array.isArray(items) || items.length > 0)
        requireList(`${subject}.any`, items, anyLengthMax)
      anyOf.push([name, [...new Set(items.map(toValue))]])
    } else if (kind !== 'keyword' && hasOnly(value, 'min', 'max')) {
      const bound = (input: unknown, open: number): number =>
        input === undefined ? open : toNumber(subject, kind, input)
      ranges.push([name, bound(value.min, -numberMax), bound(value.max, numberMax)])
    } else {
      if (Array.isArray(value)) requireList(subject, value, conditionsMax)
      for (const item of new Set([value].flat().map(toValue))) equal.push([name, item])
    }
  }
  return { equal, ranges, ...(anyOf.length > 0 && { anyOf }) }
}

export function buildSort(fields: Fields, sort: object): SortKey[] {
  requireOptions('sort', sort)
  const names = Object.keys(sort)
  requireFields('sort', fields, names, 'values')
  if (names.length > 0) requireList('fields of sort', names, sortLengthMax)
  return Object.entries(sort).map(([field, direction]) => {
    requireOneOf(`sort.${field}`, direction, ['asc', 'desc'])
    const isNumeric = fields.get(field)?.kind !== 'keyword'
    return { field, isNumeric, isDescending: direction === 'desc' }
  })
}

export function matchesConditions(content: Content, conditions: SearchConditions): boolean {
  const { values } = content
  const text = ` ${passagesOf(content).join('  ')} `
  const has = (name: string, value: FieldValue): boolean => values[name]?.includes(value) === true
  return (
    holds(textConditionOf(conditions), (term) => text.includes(substringOf(term))) &&
    conditions.equal.every(([name, value]) => has(name, value)) &&
    (conditions.anyOf ?? []).every(([name, wanted]) => wanted.some((value) => has(name, value))) &&
    conditions.ranges.every(([name, min, max]) =>
      values[name]?.some((value) => Number(value) >= min && Number(value) <= max),
    )
  )
}
