/**
 * Canonical JSON: members sorted by name, so that two texts are equal exactly when the values are.
 */

import { InvalidArgumentError } from '../errors/errors.ts'
import { requireLength } from '../options/arguments.ts'
import { isStackOverflow, requireDepth, requireJsonDepth } from './nesting.ts'

/** @throws {InvalidArgumentError} not JSON, nested too deeply, or longer than `lengthMax` characters. */
export function canonicalJson(subject: string, value: unknown, lengthMax: number): string {
  const text = storedCanonicalJson(subject, value)
  requireLength(subject, text, lengthMax)
  requireJsonDepth(subject, value, text)
  return text
}

/** For a value that was accepted before, perhaps by a release with other limits. @throws {InvalidArgumentError} not JSON. */
export function storedCanonicalJson(subject: string, value: unknown): string {
  try {
    return plainCanonicalJson(value) ?? JSON.stringify(value ?? null, sortKeys) ?? 'null'
  } catch (cause) {
    // A cycle overflows too, because `sortKeys` copies each object.
    if (isStackOverflow(cause)) requireDepth(subject, value)
    throw new InvalidArgumentError(`${subject} is not JSON`, { cause })
  }
}

function sortKeys(_key: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value
  return Object.fromEntries(Object.entries(value).sort(byKey))
}

type Entry = readonly [key: string, value: unknown]
const byKey = ([one]: Entry, [other]: Entry): number => (one < other ? -1 : 1)

/**
 * The canonical JSON of data that has nothing but its JSON to tell it from other data. It is several times as fast as a replacer.
 * @returns `undefined` for other values, such as one with a `Map`, a bigint or a `toJSON` of its own, and for deep ones.
 */
export function plainCanonicalJson(value: unknown): string | undefined {
  try {
    return write(value ?? null, 0, [])
  } catch {
    return undefined // a getter has thrown, which the general way reports
  }
}

/** This also ends a cycle. */
const plainDepthMax = 32
/** For each depth. The keys of any other object are sorted for it alone. */
const shapesMax = 8
/** JSON may escape these characters. */
const special = /[^ !#-[\]-\ud7ff]/

/** The keys of an object. Large values are lists of objects with the same keys, so they are sorted and quoted once. */
interface Shape {
  readonly keys: readonly string[]
  /** In canonical order. `index` is the position in `keys`, and `label` is what precedes the value. */
  readonly members: readonly { readonly index: number; readonly label: string }[]
}

const quote = (text: string): string => (special.test(text) ? JSON.stringify(text) : `"${text}"`)

function write(value: unknown, depth: number, shapes: Shape[][]): string | undefined {
  if (typeof value === 'string') return quote(value)
  if (typeof value === 'number') return Number.isFinite(value) ? `${value}` : undefined
  if (typeof value === 'boolean' || value === null) return `${value}`
  if (typeof value !== 'object' || depth === plainDepthMax) return undefined
  if ((value as { readonly toJSON?: unknown }).toJSON !== undefined) return writeDate(value)
  if (!Array.isArray(value)) return writeObject(value, depth, shapes)
  let text = '['
  for (let index = 0; index < value.length; index += 1) {
    const member = write(value[index] ?? null, depth + 1, shapes)
    if (member === undefined) return undefined
    text += index === 0 ? member : `,${member}`
  }
  return `${text}]`
}

function writeDate(value: object): string | undefined {
  const json: unknown = Object.getPrototypeOf(value) === Date.prototype && (value as Date).toJSON()
  return typeof json === 'string' ? quote(json) : undefined
}

function writeObject(value: object, depth: number, shapes: Shape[][]): string | undefined {
  const isRecord = Object.prototype.toString.call(value) === '[object Object]'
  if (!isRecord || Symbol.asyncIterator in value) return undefined
  const keys = Object.keys(value)
  // An instance without keys may have private fields.
  if (keys.length === 0) return Object.getPrototypeOf(value) === Object.prototype ? '{}' : undefined
  const values = Object.values(value)
  shapes[depth] ??= []
  let text = '{'
  let separator = ''
  for (const { index, label } of shapeOf(keys, shapes[depth]).members) {
    if (values[index] === undefined) continue
    const member = write(values[index], depth + 1, shapes)
    if (member === undefined) return undefined
    text += separator + label + member
    separator = ','
  }
  return `${text}}`
}

function shapeOf(keys: readonly string[], known: Shape[]): Shape {
  for (const shape of known) if (hasSameKeys(shape, keys)) return shape
  const sorted = keys.map((key, index) => [key, index] as const).sort(byKey)
  // As in any object, the keys that are array indexes come first, by their number.
  const hasIndexes = keys.some((key) => /^\d/.test(key))
  const ordered = hasIndexes ? Object.entries(Object.fromEntries(sorted)) : sorted
  const members = ordered.map(([key, index]) => ({ index, label: `${quote(key)}:` }))
  const shape = { keys, members }
  if (known.length < shapesMax) known.push(shape)
  return shape
}

function hasSameKeys(shape: Shape, keys: readonly string[]): boolean {
  if (shape.keys.length !== keys.length) return false
  for (let index = 0; index < keys.length; index += 1) {
    if (shape.keys[index] !== keys[index]) return false
  }
  return true
}
