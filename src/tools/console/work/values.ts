/**
 * Stored values and errors as the plain JSON that sources return.
 */

import {
  type ErrorDescription,
  errorMessage,
  formatErrorReport,
  formatErrorText,
} from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { toHex } from '../../../core/runtime/bytes.ts'
import { restoreEmbedded, typesOf } from '../../../core/values/json/embedded.ts'
import type { LabelledValue, WorkAttempt, WorkValue } from './types.ts'

/** Shared references are written out each time, so a small value can be a huge tree. */
const partsMax = 200_000
const depthMax = 100

/** @param read may throw, as it does without the secret: the value then says why it is not shown. */
export function toWorkValue(read: () => unknown): WorkValue {
  try {
    return { json: toPlainJson(read()) }
  } catch (error) {
    return { hidden: `This cannot be read: ${errorMessage(error)}` }
  }
}

/** An absent value is left out. */
export function labelValue(label: string, read: () => unknown): LabelledValue[] {
  const value = toWorkValue(read)
  const isAbsent = 'json' in value && Object(value.json).$undefined === true
  return isAbsent ? [] : [{ label, value }]
}

/** Encodes each value that JSON cannot represent as an object with one `$` field, such as `{ "$date": "…" }`. */
export function toPlainJson(root: unknown): unknown {
  const ancestors = new Set<object>()
  let parts = 0

  function convert(value: unknown): unknown {
    parts += 1
    if (value === undefined) return { $undefined: true }
    if (typeof value === 'bigint') return { $bigint: String(value) }
    if (typeof value === 'number' && !Number.isFinite(value)) return { $number: String(value) }
    if (typeof value !== 'object' || value === null) return value
    if (typesOf(value) !== undefined) return convert(restoreEmbedded(value))
    if (ancestors.has(value)) return { $circular: true }
    if (parts > partsMax || ancestors.size >= depthMax) return { $truncated: true }
    ancestors.add(value)
    const result = convertObject(value)
    ancestors.delete(value)
    return result
  }

  function convertObject(value: object): unknown {
    if (Array.isArray(value)) return Array.from(value.slice(0, partsMax), convert)
    if (value instanceof Date) return { $date: value.toJSON() }
    if (value instanceof Map) return { $map: [...value].map(convert) }
    if (value instanceof Set) return { $set: [...value].map(convert) }
    if (value instanceof RegExp) return { $regexp: String(value) }
    if (value instanceof URL) return { $url: value.href }
    if (value instanceof ArrayBuffer) return { $bytes: toHex(new Uint8Array(value)) }
    if (ArrayBuffer.isView(value))
      return { $bytes: toHex(new Uint8Array(value.buffer, value.byteOffset, value.byteLength)) }
    return Object.fromEntries(Object.entries(value).map(([key, member]) => [key, convert(member)]))
  }

  return convert(root)
}

const revivers: Readonly<Record<string, (inner: never) => unknown>> = {
  $undefined: () => undefined,
  $bigint: (text: string) => BigInt(text),
  $number: (text: string) => Number(text),
  $date: (text: string) => new Date(new Date(text).toISOString()),
  $map: (pairs: unknown) => new Map(fromPlainJson(pairs) as []),
  $set: (members: unknown) => new Set(fromPlainJson(members) as []),
  $url: (text: string) => new URL(text),
}
const lossy = ['$bytes', '$regexp', '$circular', '$truncated']

/** The reverse of `toPlainJson`. @throws {InvalidArgumentError} for a part that it cannot restore. */
export function fromPlainJson(json: unknown): unknown {
  if (typeof json !== 'object' || json === null) return json
  if (Array.isArray(json)) return json.map(fromPlainJson)
  const fields = Object.entries(json)
  const [tag = '', inner] = (fields.length === 1 && fields[0]) || []
  if (lossy.includes(tag))
    throw new InvalidArgumentError(`the input has ${tag}, which cannot be edited as JSON`)
  if (!Object.hasOwn(revivers, tag))
    return Object.fromEntries(fields.map(([key, member]) => [key, fromPlainJson(member)]))
  try {
    return revivers[tag]?.(inner as never)
  } catch (cause) {
    throw new InvalidArgumentError(`${tag} in the input is invalid: ${errorMessage(cause)}`, {
      cause,
    })
  }
}

/** The one line and the stack of a stored error. */
export function formatFailure(error: ErrorDescription): Pick<WorkAttempt, 'error' | 'stack'> {
  return { error: formatErrorText(error), stack: formatErrorReport(error) }
}

const units = [
  [86_400_000, 'd'],
  [3_600_000, 'h'],
  [60_000, 'min'],
  [1_000, 's'],
] as const

/** In the largest unit that divides it: `90 s`, `2 h`. */
export function formatInterval(everyMs: number): string {
  const [unitMs, unit] = units.find(([ms]) => everyMs % ms === 0) ?? [1, 'ms']
  return `${everyMs / unitMs} ${unit}`
}
