/**
 * The lossless codec, on devalue. Plain JSON values are stored as they are, so they stay fast and readable by other
 * programs. Any other value is stored as `{ "$devalue": "<devalue's text>" }`.
 */
import { parse, stringify } from 'devalue'
import type { Codec } from '../codec.ts'
import { stringifyFlat } from './flat-json.ts'

const mark = '$devalue'
/** Deeper than this, a value is taken for cyclic, which devalue handles. */
const depthMax = 64

/**
 * The encoding of jobs and workflows. Beyond the default encoding it keeps cycles, repeated references and members that are
 * `undefined`. It refuses every instance of your classes.
 *
 * It reads values that were stored without it. A process without the codec cannot read the values that need it, so turn it on in
 * all readers before you send such values.
 *
 * @example
 * const graphs = queue(node, 'graphs', { codec: lossless })
 * const friends = new Set<unknown>()
 * await graphs.send(friends.add(friends))
 */
export const lossless: Codec = {
  encode(value) {
    if (isPlainJson(value, []) && !isEnvelope(value)) return value
    try {
      return { [mark]: stringifyFlat(value) ?? stringify(value, reducers) }
    } catch (cause) {
      const { path, message } = Object(cause) as { path?: unknown; message?: unknown }
      if (typeof path !== 'string' || path === '') throw cause
      throw new TypeError(`${message} at ${path.replace(/^\./, '')}`, { cause })
    }
  },
  decode: (stored) => (isEnvelope(stored) ? parse(stored[mark], revivers) : stored),
}

interface Buffers {
  isBuffer(value: unknown): value is { toString(encoding: 'base64'): string }
  from(text: string, encoding: 'base64'): unknown
}

/** Not an import: this file also runs in browsers. */
const buffers = (globalThis as { readonly Buffer?: Buffers }).Buffer

/** devalue would give a `Buffer` back as a `Uint8Array`. */
const reducers = {
  Buffer: (value: unknown) => buffers?.isBuffer(value) && [value.toString('base64')],
}
const revivers = {
  Buffer: ([text]: [string]) => buffers?.from(text, 'base64'),
  /** Written by `holdfast_begin_job` in Postgres, for JSON that could be taken for an envelope. */
  Json: (text: string): unknown => JSON.parse(text),
}

function isEnvelope(value: unknown): value is { readonly [mark]: string } {
  if (typeof value !== 'object' || value === null || !Object.hasOwn(value, mark)) return false
  return typeof (value as Record<string, unknown>)[mark] === 'string'
}

/** @param ancestors the objects on the path to `value`. */
function isPlainJson(value: unknown, ancestors: object[]): boolean {
  if (typeof value === 'number') return Number.isFinite(value) && !Object.is(value, -0)
  if (typeof value !== 'object') return typeof value === 'string' || typeof value === 'boolean'
  if (value === null) return true
  if (ancestors.length >= depthMax || ancestors.includes(value)) return false
  const prototype: unknown = Object.getPrototypeOf(value)
  const isList = Array.isArray(value)
  // Not `=== Object.prototype`: values also come from other realms, such as Jest's.
  if (!isList && (prototype === null || Object.getPrototypeOf(prototype) !== null)) return false
  ancestors.push(value)
  for (const member of isList ? value : Object.values(value)) {
    if (!isPlainJson(member, ancestors)) return false
  }
  ancestors.pop()
  return true
}
