/**
 * Evaluates bounds for the values of one call. A value that the database might coerce or reject, such as `'7abc'` or a `Date`,
 * is unknown: it excludes no shard, and the database decides what it equals.
 */
import { outcomeOf } from '../../../core/errors/errors.ts'
import {
  type CanonicalKey,
  canonicalKey,
  type KeyKind,
  keyText,
  typeOfKind,
} from '../map/shard-key.ts'
import { tableIndex } from '../map/table-shards.ts'
import { lazyList } from '../sql/list.ts'
import type { Expression } from '../sql/syntax/tree.ts'
import type { Bound } from './analysis/model.ts'
import type { TableUse } from './plan.ts'
import type { Schema } from './schema.ts'

export type KeyPart = CanonicalKey[number]
export type Keys = readonly CanonicalKey[]
type Values = readonly unknown[]

/** A read that names more keys goes to all shards, and a write that finds more is refused. */
export const keysMax = 10_000

const unknown = Symbol('unknown')

/** The casts that leave a canonical value as it is, or fail. */
const exactCasts: Record<ReturnType<typeof typeOfKind>, RegExp> = {
  integer: /^(pg_catalog\.)?(int[248]?|integer|smallint|bigint|numeric|signed|text)(\[\])?$/,
  text: /^(pg_catalog\.)?(text|varchar|character varying)(\[\])?$/,
  uuid: /^(pg_catalog\.)?(uuid|text)(\[\])?$/,
  date: /^(pg_catalog\.)?(date|text)(\[\])?$/,
}

export function constantOf(node: Expression, values: Values, kind: KeyKind): unknown {
  if (node.kind === 'parameter') return node.index < values.length ? values[node.index] : unknown
  if (node.kind === 'cast') {
    const isExact = exactCasts[typeOfKind(kind)].test(node.type)
    return isExact ? constantOf(node.operand, values, kind) : unknown
  }
  if (node.kind === 'operation' && node.operator === 'array')
    return node.operands.map((operand) => constantOf(operand, values, kind))
  if (node.kind !== 'literal') return unknown
  if (node.type === 'number') return /^-?\d+$/.test(node.value) ? BigInt(node.value) : unknown
  if (node.type === 'null') return null
  return node.type === 'string' ? node.value : unknown
}

function unlessInvalid<Result>(work: () => Result): Result | undefined {
  try {
    return work()
  } catch (error) {
    if (outcomeOf(error) === 'invalid') return undefined
    throw error
  }
}

/** What a column of this kind stores for the value, if that is certain. */
export function storedPart(value: unknown, kind: KeyKind): KeyPart | undefined {
  if (kind === 'integer' && Number.isSafeInteger(value)) return BigInt(value as number)
  return value === unknown ? undefined : unlessInvalid(() => canonicalKey([value], [kind])[0])
}

function elementsOf(array: unknown): Values {
  if (Array.isArray(array)) return array
  // The text of an array of Postgres, if no element needs quotes.
  const isPlainText = typeof array === 'string' && /^\{[\da-f,-]+\}$/.test(array)
  return isPlainText ? array.slice(1, -1).split(',') : [unknown]
}

/** A superset of the values, or `undefined` if any is possible. */
export function partsOf(
  schema: Schema,
  bound: Bound | undefined,
  values: Values,
  kind: KeyKind,
): KeyPart[] | undefined {
  if (bound === undefined) return undefined
  if ('bounds' in bound) {
    const each = bound.bounds.map((inner) => partsOf(schema, inner, values, kind))
    const known = each.filter((parts) => parts !== undefined)
    // Each operand of an AND gives a superset, so the smallest serves. An OR needs them all.
    if (bound.kind === 'and') return known.sort((one, other) => one.length - other.length)[0]
    return known.length < each.length ? undefined : [...new Set(known.flat())]
  }
  const nodes = bound.values
  const constants = lazyList(nodes.length, (at) =>
    constantOf(nodes.at(at) as Expression, values, kind),
  )
  const parts: KeyPart[] = []
  for (const value of bound.kind === 'array' ? elementsOf(constants.at(0)) : constants) {
    if (value === null || value === undefined) continue
    // MySQL compares a text with a number as numbers, so 7 equals '07' and '7a'.
    if (typeOfKind(kind) === 'text' && typeof value !== 'string' && !schema.isPostgres)
      return undefined
    const part = storedPart(value, kind)
    if (part === undefined) return undefined
    parts.push(part)
  }
  return parts.length > 1 ? [...new Set(parts)] : parts
}

function keysWithin(
  schema: Schema,
  bounds: TableUse['keyBounds'],
  values: Values,
  kinds: readonly KeyKind[],
): Keys | undefined {
  let keys: CanonicalKey[] = [[]]
  for (const [at, bound] of bounds.entries()) {
    const kind = kinds[at]
    const parts = kind && partsOf(schema, bound, values, kind)
    if (parts === undefined || parts.length * keys.length > keysMax) return undefined
    const shorter = keys
    keys = []
    for (const key of shorter) for (const part of parts) keys.push([...key, part])
  }
  return keys
}

export const distinctKeys = (keys: Keys): Keys =>
  keys.length > 1 ? [...new Map(keys.map((key) => [keyText(key), key])).values()] : keys

/** The shard keys of the rows that matter, or `undefined` if any is possible. */
export function shardKeysOf(
  schema: Schema,
  uses: readonly TableUse[],
  values: Values,
): Keys | undefined {
  const { kinds, set, bucketOf } = schema.router
  const all: CanonicalKey[] = []
  for (const { keyBounds } of uses) {
    const keys = keysWithin(schema, keyBounds, values, kinds)
    if (keys === undefined) return undefined
    all.push(...keys)
  }
  // No row has a key that the placement does not cover.
  const isCovered = (key: CanonicalKey) => unlessInvalid(() => bucketOf(key)) !== undefined
  return distinctKeys(set.placement.isHashed ? all : all.filter(isCovered))
}

export const tableKeysOf = (schema: Schema, use: TableUse, values: Values): Keys | undefined =>
  keysWithin(schema, use.tableBounds, values, schema.router.tableKinds.get(use.table) ?? [])

/** The physical tables that can have rows that matter; at least one. @param keys its shard keys, if they were looked up. */
export function tablesOf(
  schema: Schema,
  use: TableUse,
  values: Values,
  keys?: Keys,
): readonly string[] {
  const { shards } = use
  if (shards === undefined) return [use.table]
  const { names, inShardKey } = shards
  if (keys?.length === 0) return names.slice(0, 1)
  const tableKeys =
    (inShardKey && keys?.map((key) => inShardKey.map((at) => key[at] as KeyPart))) ??
    tableKeysOf(schema, use, values)
  const indexes = unlessInvalid(() => tableKeys?.map((key) => tableIndex(shards, key)))
  if (indexes === undefined) return names
  if (indexes.length <= 1) return [names[indexes[0] ?? 0] as string]
  return names.filter((_, index) => indexes.includes(index))
}
