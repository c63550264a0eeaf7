/**
 * The stored format of a cache entry is the JSON `[version, freshMs, staleMs, loadMs, value]`. `value` is omitted if it
 * is `undefined`, and is followed by `true` if it needs a codec. An entry with tags, annotations or its own TTL ends
 * with `Extras`.
 *
 * The entry holds only durations, and the engine reports the remaining TTL, so clocks are never compared. The times of
 * a decoded `Entry` are therefore thresholds of that TTL, which counts down:
 *
 * `retainMs` (just stored) ≥ `refreshMs` (reload early) ≥ `staleMs` (no longer fresh) ≥ `expiredMs` (not served) ≥ 0
 *
 * A reader applies its own `freshMs` and `staleMs` where they are shorter than the stored ones, so lowering them takes
 * effect at once.
 */

import { SchemaMismatchError } from '../../core/errors/errors.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { checkedEncoder } from '../../core/values/checked-encoder.ts'
import { parseMaybeAsync } from '../../core/values/schema.ts'
import { type EncodedValue, restoreValue } from '../../core/values/serializer.ts'
import {
  type StoredValue,
  toEncoded,
  type VersionedValues,
  versionedValues,
} from '../../core/values/versioned.ts'
import type { Settings } from './options.ts'

type StoredEntry = readonly [
  version: number,
  freshMs: number,
  staleMs: number,
  loadMs: number,
  value?: unknown,
  needsCodec?: boolean,
  extras?: Extras,
]

export type TagVersions = readonly (readonly [tagKey: string, version: string])[]

interface Extras {
  readonly tags?: TagVersions
  /** Replaces that of the head. */
  readonly freshMs: number
  /** The TTL was given to `set` or `setFreshMs`, so that of the cache does not cap it. */
  readonly hasOwnTtl?: true
  readonly isUndefined?: true
  /** The annotations of the value. */
  readonly types?: string
}

/**
 * The `freshMs` in the head of a tagged entry. It marks the entry, so that `hasTags` need not parse it.
 */
const taggedFreshMs = '1e15'

export const hasTags = (text: string | undefined): boolean =>
  text?.startsWith(taggedFreshMs, text.indexOf(',') + 1) === true

/** Reads the tags without parsing the value. */
export function tagVersionsOf(text: string | undefined): TagVersions | undefined {
  if (text === undefined || !hasTags(text)) return undefined
  return (JSON.parse(text.slice(text.lastIndexOf('{'), -1)) as Extras).tags
}

/** The whole TTL of an entry, or 0 if the text holds no value or is not an entry. */
export function retainMsOfValue(text: string): number {
  try {
    const [, freshMs, staleMs, , json = null, , extras] = parseEntry('a value', text)
    return json === null && !extras?.types ? 0 : (extras?.freshMs ?? freshMs) + staleMs
  } catch {
    return 0 // its reader has reported it
  }
}

/** A loaded value that is in its stored form already, so that no transform is applied to it twice. */
export class AlreadyStored {
  readonly stored: StoredValue

  constructor(stored: StoredValue) {
    this.stored = stored
  }
}

export interface EncodedEntry {
  readonly text: string
  readonly retainMs: number
  withTags(tags: TagVersions): string
}

export interface Entry<Value> {
  readonly value: Value
  readonly retainMs: number
  /** The entry is stale when its remaining TTL is at most this. */
  readonly staleMs: number
  /**
   * The entry has expired when its remaining TTL is below this. It is positive if the entry was stored with longer times than
   * this process allows.
   */
  readonly expiredMs: number
  /** The entry is reloaded when its remaining TTL is at most this, which is slightly above `staleMs`. */
  readonly refreshMs: number
}

export interface EntryCodec<Value> {
  readonly values: VersionedValues<Value, unknown>
  /**
   * @param loadMs how long the load took; absent for `set`.
   * @throws if the value fails the schema or cannot be stored.
   */
  encode(value: unknown, loadMs?: number, ownFreshMs?: number): EncodedEntry | Promise<EncodedEntry>
  /** The `expiredMs` of an entry, without decoding its value. */
  expiredMsOf(text: string): number
  /** @throws {SchemaMismatchError | FormatTooNewError} */
  decode(text: string): Entry<Value> | Promise<Entry<Value>>
}

export function createEntryCodec<Value>(
  node: HoldfastNode,
  settings: Settings<Value>,
): EntryCodec<Value> {
  const { random } = node.runtime
  const { name, schema, codec, version: currentVersion = 1 } = settings
  const subject = `a value of the cache "${name}"`
  const values = versionedValues<Value, unknown>(subject, settings)
  const encodeValue = checkedEncoder(subject, settings)

  function toEntry(stored: StoredEntry, value: Value): Entry<Value> {
    const [, headFreshMs, storedStaleMs, loadMs, json = null, , extras] = stored
    const storedFreshMs = extras?.freshMs ?? headFreshMs
    const retainMs = storedFreshMs + storedStaleMs
    const hasOwnTtl = extras?.hasOwnTtl
    const isNull = json === null && !extras?.types
    // A load that found nothing is kept for `absentMs`. A `null` that was set has its own TTL, or exactly `freshMs`.
    const isAbsent = isNull && settings.hasLoad && !hasOwnTtl && storedFreshMs !== settings.freshMs
    const allowedFreshMs = isAbsent ? settings.absentMs : settings.freshMs
    const freshMs = hasOwnTtl ? storedFreshMs : Math.min(storedFreshMs, allowedFreshMs)
    const staleMs = retainMs - freshMs
    // A process without `load` cannot have a `staleMs`, and follows that of the loading processes.
    const allowedStaleMs = settings.hasLoad ? settings.staleMs : storedStaleMs
    const expiredMs = Math.max(0, staleMs - (isAbsent ? 0 : allowedStaleMs))
    // Probabilistic early refresh (Vattani, Chierichetti and Lowenstein, VLDB 2015): the more readers and the slower the
    // load, the likelier one of them reloads before the value is stale. None does in the first three quarters of its time.
    const earlyMs = loadMs === 0 ? 0 : -loadMs * Math.log(1 - random.fraction('cache-refresh'))
    const refreshMs = staleMs + Math.floor(Math.min(earlyMs, freshMs / 4))
    return { value, retainMs, staleMs, expiredMs, refreshMs }
  }

  function format(
    { text, types, needsCodec }: EncodedValue,
    version: number,
    loadMs: number | undefined,
    ownFreshMs: number | undefined,
  ): EncodedEntry {
    const isLoaded = loadMs !== undefined
    const valueText = text as string | undefined
    const isAbsent = isLoaded && types === undefined && (valueText ?? 'null') === 'null'
    // Add jitter, so that entries that were loaded together do not expire together.
    const share = isLoaded ? 1 - random.fraction('cache-jitter') / 10 : 1
    const freshMs =
      ownFreshMs ?? Math.ceil(share * (isAbsent ? settings.absentMs : settings.freshMs))
    const staleMs = isAbsent ? 0 : settings.staleMs
    const head = (fresh: number | string) =>
      `[${version},${fresh},${staleMs},${Math.round(loadMs ?? 0)}`
    function withExtras(tags?: TagVersions): string {
      const extras: Extras = {
        freshMs,
        ...(tags && { tags }),
        ...(ownFreshMs !== undefined && { hasOwnTtl: true }),
        ...(valueText === undefined && { isUndefined: true }),
        ...(types !== undefined && { types }),
      }
      // `tagVersionsOf` finds the extras by the last opening brace of the entry, so those inside their strings are
      // escaped.
      const members = JSON.stringify(extras).slice(1).replaceAll('{', '\\u007b')
      return `${head(tags ? taggedFreshMs : freshMs)},${valueText ?? null},${needsCodec === true},{${members}]`
    }
    const tail = valueText === undefined ? '' : `,${valueText}${needsCodec ? ',true' : ''}`
    const needsExtras = ownFreshMs !== undefined || types !== undefined
    return {
      text: needsExtras ? withExtras() : `${head(freshMs)}${tail}]`,
      retainMs: freshMs + staleMs,
      withTags: withExtras,
    }
  }

  return {
    values,
    expiredMsOf: (text) => toEntry(parseEntry(subject, text), undefined as Value).expiredMs,
    encode(value, loadMs, ownFreshMs) {
      const stored = value instanceof AlreadyStored ? value.stored : undefined
      // A load that found nothing bypasses the schema and the codec.
      const isNothing = loadMs !== undefined && (value === undefined || value === null)
      const known = isNothing ? { version: currentVersion, value } : stored
      const encoded = known ? toEncoded(known) : encodeValue(value)
      const version = stored?.version ?? currentVersion
      if (encoded instanceof Promise)
        return encoded.then((later) => format(later, version, loadMs, ownFreshMs))
      return format(encoded, version, loadMs, ownFreshMs)
    },
    decode(text) {
      const stored = parseEntry(subject, text)
      const [version, , , , json, needsCodec, extras] = stored
      const types = extras?.types
      const isNothing = json === undefined || (json === null && types === undefined)
      if (isNothing) return toEntry(stored, (extras?.isUndefined ? undefined : json) as Value)
      // Most entries need neither an upgrade nor a codec, and are read without a promise.
      const isPlain = version === currentVersion && codec === undefined && !needsCodec
      const value = isPlain
        ? parseMaybeAsync(schema, restoreValue(subject, json, types), subject)
        : values.read({
            version,
            value: json,
            ...(types && { types }),
            ...(needsCodec && { codec: true }),
          })
      if (value instanceof Promise) return value.then((later) => toEntry(stored, later))
      return toEntry(stored, value)
    },
  }
}

function parseEntry(subject: string, text: string): StoredEntry {
  let cause: unknown
  try {
    const stored = JSON.parse(text)
    if (Array.isArray(stored) && typeof stored[3] === 'number')
      return stored as unknown as StoredEntry
  } catch (error) {
    cause = error
  }
  throw new SchemaMismatchError(`${subject} is not in the format of a cache entry`, { cause })
}
