/**
 * The fingerprint of a request, which tells a retry from another request under the same key. It has two hashes. `request` is
 * the hash of the canonical JSON, and is all that records of release 0.2 have. JSON shows a `Map`, `FormData` or `ArrayBuffer`
 * as `{}`, so `exact` covers what it loses: `expand` replaces each such value with a tagged object that has its content.
 *
 *     value                        `request` hashes    `exact` covers
 *     { a: 1 }                     {"a":1}             nothing, and is empty
 *     { a: new Map([[1, 2]]) }     {"a":{}}            {"a":{"$Map":["[1,2]"]}}
 *     { a: 1n }                    as `exact`          {"a":{"$bigint":"1"}}
 *
 * Both hashes are stored. A change of either would make the retry of a stored request look like a different request.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireLength } from '../../../core/options/arguments.ts'
import { sha256Hex } from '../../../core/runtime/sha256.ts'
import {
  canonicalJson,
  plainCanonicalJson,
  storedCanonicalJson,
} from '../../../core/values/canonical-json.ts'
import { jsonForOthers } from '../../../core/values/json/encode.ts'
import { isNestingError, requireDepth } from '../../../core/values/nesting.ts'

export interface Fingerprint {
  readonly request: string
  /** Empty if JSON loses nothing. */
  readonly exact: string
}

export interface FingerprintOptions {
  readonly subject: string
  /** Counts only in the second hash. */
  readonly scope?: string | undefined
}

interface Walk {
  /** Whether `exact` is needed, because a value was tagged or there is a scope. */
  isLossy: boolean
  /** Hashes of blobs, which can only be read asynchronously. */
  readonly blobs: Promise<string>[]
  /** Stops `expand` at a cycle, which the conversion to JSON then rejects. */
  readonly ancestors: Set<object>
}

const lengthMax = 1_048_576

/**
 * Reads the request before it returns or waits.
 * @throws {InvalidArgumentError} it is circular, too large, too deep, or has content that cannot be seen, as a stream has.
 */
export async function computeFingerprint(
  request: unknown,
  { subject, scope }: FingerprintOptions,
): Promise<Fingerprint> {
  // The fast path, for plain data of which JSON loses nothing.
  const whole = plainCanonicalJson(request)
  if (whole !== undefined) {
    requireLength(subject, whole, lengthMax)
    const exact = scope === undefined ? '' : exactHash(scope, whole, [])
    return { request: sha256Hex(whole), exact }
  }
  const plain = plainJson(subject, request)
  if (plain !== undefined) requireLength(subject, plain, lengthMax)
  // JSON writes an object with hidden content as `{}`, and `NaN` or `Infinity` as `null`. Without either, the walk is skipped.
  const mayLose = plain === undefined || plain.includes('{}') || plain.includes('null')
  if (!mayLose && scope === undefined) return { request: sha256Hex(plain), exact: '' }
  requireDepth(subject, request)
  const walk: Walk = { isLossy: scope !== undefined, blobs: [], ancestors: new Set() }
  const expanded = expand(request, walk)
  const text = storedCanonicalJson(subject, expanded)
  // Called only for its checks: it throws if the expanded request still has a value that JSON would lose.
  jsonForOthers(subject, expanded)
  const blobs = await Promise.all(walk.blobs)
  const exact = walk.isLossy ? exactHash(scope, text, blobs) : ''
  return { request: plain === undefined ? exact : sha256Hex(plain), exact }
}

const exactHash = (scope: string | undefined, text: string, blobs: readonly string[]): string =>
  sha256Hex(JSON.stringify([scope, text, blobs]))

function plainJson(subject: string, request: unknown): string | undefined {
  try {
    return canonicalJson(subject, request, Number.MAX_SAFE_INTEGER)
  } catch (error) {
    if (isNestingError(error)) throw error
    return undefined // a bigint has a fingerprint all the same; any other cause is thrown by the second pass
  }
}

function tag(walk: Walk, kind: string, content: unknown): unknown {
  walk.isLossy = true
  return { [`$${kind}`]: content }
}

function expand(value: unknown, walk: Walk): unknown {
  if (typeof value === 'bigint') return tag(walk, 'bigint', `${value}`)
  if (typeof value === 'number' && !Number.isFinite(value)) return tag(walk, 'number', `${value}`)
  if (typeof value !== 'object' || value === null || walk.ancestors.has(value)) return value
  walk.ancestors.add(value)
  const expanded = expandObject(value, walk)
  walk.ancestors.delete(value)
  return expanded
}

function expandObject(value: object, walk: Walk): unknown {
  const expandMember = (member: unknown): unknown => expand(member, walk)
  // Not `instanceof`: values also come from other realms and from polyfills.
  const kind = Object.prototype.toString.call(value).slice(8, -1)
  switch (kind) {
    case 'Map':
    case 'Set': {
      const members = [...(value as Iterable<unknown>)].map(expandMember)
      return tag(walk, kind, members.map((member) => storedCanonicalJson(kind, member)).sort())
    }
    case 'URLSearchParams':
    case 'FormData':
    case 'Headers': {
      // The order of names means nothing; that of the values of one name does.
      const entries = [...(value as Iterable<[string, unknown]>)]
      return tag(
        walk,
        kind,
        entries.sort(([a], [b]) => (a < b ? -1 : Number(a > b))).map(expandMember),
      )
    }
    case 'Blob':
    case 'File': {
      const blob = value as { arrayBuffer(): Promise<ArrayBuffer>; name?: string; type: string }
      const read = blob.arrayBuffer().then((bytes) => sha256Hex(new Uint8Array(bytes)))
      read.catch(() => {}) // it is awaited after the walk, unless that throws first
      walk.blobs.push(read)
      return tag(walk, kind, [blob.name ?? '', blob.type])
    }
    case 'ArrayBuffer':
    case 'SharedArrayBuffer':
      return tag(walk, 'bytes', sha256Hex(new Uint8Array(value as ArrayBuffer)))
    case 'RegExp':
      return tag(walk, kind, (value as RegExp).toString())
    case 'Error':
      return tag(walk, kind, [
        (value as Error).name,
        (value as Error).message,
        expandMember({ ...value }),
      ])
  }
  if (ArrayBuffer.isView(value)) {
    return tag(
      walk,
      kind,
      sha256Hex(new Uint8Array(value.buffer, value.byteOffset, value.byteLength)),
    )
  }
  const { toJSON } = value as { readonly toJSON?: unknown }
  if (typeof toJSON === 'function') return expandMember(toJSON.call(value))
  if (Symbol.asyncIterator in value || ['Request', 'Response', 'Promise'].includes(kind)) {
    throw new InvalidArgumentError(
      `the request of an idempotency key has a ${kind === 'Object' ? 'stream' : kind}, whose content cannot be compared with that of a retry; read it first, and pass its content or a hash`,
    )
  }
  if (Array.isArray(value)) return value.map(expandMember)
  const entries = Object.entries(value)
  if (entries.length === 0) return value
  const data = entries.filter(([, member]) => typeof member !== 'function')
  return Object.fromEntries(data.map(([key, member]) => [key, expandMember(member)]))
}
