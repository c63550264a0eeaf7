/**
 * The fingerprint of a request. JSON shows a `Map`, `FormData` or `ArrayBuffer` as `{}`, so a second hash covers what it
 * loses. The first stays the hash of the canonical JSON, which is what 0.2 stores and compares.
 */
import { sha256 } from '@noble/hashes/sha2.js'
import { bytesToHex, utf8ToBytes } from '@noble/hashes/utils.js'
import { requireLength } from '../../ports/arguments.ts'
import type { MisuseContext } from '../../ports/options/misuse.ts'
import { checkJson } from '../../ports/values/serializer.ts'
import { canonicalJson } from '../../primitives/canonical-json.ts'

export interface Fingerprint {
  readonly request: string
  /** Empty if JSON loses nothing. */
  readonly exact: string
}

export interface FingerprintOptions {
  readonly context: MisuseContext
  readonly subject: string
  /** Part of the request that 0.2 did not compare. */
  readonly scope?: string | undefined
}

interface Walk {
  isLossy: boolean
  /** Hashes of blobs, which can only be read asynchronously. */
  readonly blobs: Promise<string>[]
  readonly ancestors: Set<object>
}

const lengthMax = 1_048_576
const hash = (bytes: Uint8Array): string => bytesToHex(sha256(bytes))
const hashText = (text: string): string => hash(utf8ToBytes(text))

/**
 * Reads the request before it returns or waits. Warns once of an object whose content it cannot see, such as a stream.
 * @throws {InvalidArgumentError} it is circular or too large.
 */
export async function fingerprintOf(
  request: unknown,
  { context, subject, scope }: FingerprintOptions,
): Promise<Fingerprint> {
  const plain = plainJson(subject, request)
  if (plain !== undefined) requireLength(subject, plain, lengthMax)
  const mayLose = plain === undefined || plain.includes('{}') || plain.includes('null')
  if (!mayLose && scope === undefined) return { request: hashText(plain), exact: '' }
  const walk: Walk = { isLossy: scope !== undefined, blobs: [], ancestors: new Set() }
  const shown = visible(request, walk)
  const text = canonicalJson(subject, shown, Number.MAX_SAFE_INTEGER)
  checkJson(context, subject, shown, text)
  const blobs = await Promise.all(walk.blobs)
  const exact = walk.isLossy ? hashText(JSON.stringify([scope, text, blobs])) : ''
  return { request: plain === undefined ? exact : hashText(plain), exact }
}

function plainJson(subject: string, request: unknown): string | undefined {
  try {
    return canonicalJson(subject, request, Number.MAX_SAFE_INTEGER)
  } catch {
    return undefined // a bigint has a fingerprint all the same; any other cause is thrown by the second pass
  }
}

function tagged(walk: Walk, kind: string, content: unknown): unknown {
  walk.isLossy = true
  return { [`$${kind}`]: content }
}

function visible(value: unknown, walk: Walk): unknown {
  if (typeof value === 'bigint') return tagged(walk, 'bigint', `${value}`)
  if (typeof value === 'number' && !Number.isFinite(value))
    return tagged(walk, 'number', `${value}`)
  if (typeof value !== 'object' || value === null || walk.ancestors.has(value)) return value
  walk.ancestors.add(value)
  const shown = visibleObject(value, walk)
  walk.ancestors.delete(value)
  return shown
}

function visibleObject(value: object, walk: Walk): unknown {
  const inner = (member: unknown): unknown => visible(member, walk)
  // Not `instanceof`: values also come from other realms and from polyfills.
  const kind = Object.prototype.toString.call(value).slice(8, -1)
  switch (kind) {
    case 'Map':
    case 'Set': {
      const members = [...(value as Iterable<unknown>)].map(inner)
      return tagged(
        walk,
        kind,
        members.map((one) => canonicalJson(kind, one, Number.MAX_SAFE_INTEGER)).sort(),
      )
    }
    case 'URLSearchParams':
    case 'FormData':
    case 'Headers': {
      // The order of names means nothing; that of the values of one name does.
      const entries = [...(value as Iterable<[string, unknown]>)]
      return tagged(walk, kind, entries.sort(([a], [b]) => (a < b ? -1 : Number(a > b))).map(inner))
    }
    case 'Blob':
    case 'File': {
      const blob = value as { arrayBuffer(): Promise<ArrayBuffer>; name?: string; type: string }
      const read = blob.arrayBuffer().then((bytes) => hash(new Uint8Array(bytes)))
      read.catch(() => {}) // it is awaited after the walk, unless that throws first
      walk.blobs.push(read)
      return tagged(walk, kind, [blob.name ?? '', blob.type])
    }
    case 'ArrayBuffer':
    case 'SharedArrayBuffer':
      return tagged(walk, 'bytes', hash(new Uint8Array(value as ArrayBuffer)))
    case 'RegExp':
      return tagged(walk, kind, (value as RegExp).toString())
    case 'Error':
      return tagged(walk, kind, [
        (value as Error).name,
        (value as Error).message,
        inner({ ...value }),
      ])
  }
  if (ArrayBuffer.isView(value)) {
    return tagged(
      walk,
      kind,
      hash(new Uint8Array(value.buffer, value.byteOffset, value.byteLength)),
    )
  }
  const { toJSON } = value as { readonly toJSON?: unknown }
  if (typeof toJSON === 'function') return inner(toJSON.call(value))
  if (Array.isArray(value)) return value.map(inner)
  const entries = Object.entries(value)
  return entries.length === 0
    ? value
    : Object.fromEntries(entries.map(([key, one]) => [key, inner(one)]))
}
