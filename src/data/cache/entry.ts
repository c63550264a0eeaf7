/**
 * The stored form of a cache entry, which is a format: `[version, freshMs, staleMs, loadMs, value]` as JSON, without the
 * last for `undefined`, and followed by `true` if the value needs a codec. It has durations and no moments: the
 * engine says how much is left, so no two clocks are compared.
 */

import { SchemaMismatchError } from '../../errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { parseMaybeAsync } from '../../ports/schema.ts'
import { type StoredValue, type VersionedValues, versionedValues } from '../../ports/versioned.ts'
import type { Settings } from './options.ts'

type Stored = readonly [
  version: number,
  freshMs: number,
  staleMs: number,
  loadMs: number,
  value?: unknown,
  needsCodec?: true,
]

/** A loaded value that is in its stored form already, so that no transform is applied to it twice. */
export class AlreadyStored {
  readonly stored: StoredValue

  constructor(stored: StoredValue) {
    this.stored = stored
  }
}

export interface Encoded {
  readonly text: string
  readonly retainMs: number
}

export interface Entry<Value> {
  readonly value: Value
  readonly retainMs: number
  /** With so much left or less it is stale. */
  readonly staleMs: number
  /** With less left it has expired. Above 0 if it was stored with longer times than this process allows. */
  readonly expiredMs: number
  /** With so much left or less it is loaded again: a little more than `staleMs`. */
  readonly refreshMs: number
}

export interface Entries<Value> {
  readonly values: VersionedValues<Value, unknown>
  /** @param loadMs how long its load took; absent for what is `set`. @throws it does not match, or is no JSON. */
  encode(value: unknown, loadMs?: number): Promise<Encoded>
  /** @throws {SchemaMismatchError | FormatTooNewError} */
  decode(text: string): Entry<Value> | Promise<Entry<Value>>
}

export function entriesOf<Value>(node: HoldfastNode, settings: Settings<Value>): Entries<Value> {
  const { random } = node.runtime
  const { name, schema, codec, version: present = 1 } = settings
  const subject = `a value of the cache "${name}"`
  const values = versionedValues<Value, unknown>(node, subject, settings)

  /**
   * Probabilistic early refresh (Vattani, Chierichetti and Lowenstein, VLDB 2015): the more readers and the slower the load,
   * the likelier one of them loads before the value ends. Never in the first three quarters of its time.
   */
  function entryOf(stored: Stored, value: Value): Entry<Value> {
    const [, storedFreshMs, storedStaleMs, loadMs, json = null] = stored
    const retainMs = storedFreshMs + storedStaleMs
    // A `null` that was set, not loaded, has exactly `freshMs`.
    const isAbsent =
      json === null && settings.load !== undefined && storedFreshMs !== settings.freshMs
    const freshMs = Math.min(storedFreshMs, isAbsent ? settings.absentMs : settings.freshMs)
    const staleMs = retainMs - freshMs
    // A process without `load` cannot have a `staleMs`, and follows that of the loading processes.
    const allowedStaleMs = settings.load === undefined ? storedStaleMs : settings.staleMs
    const expiredMs = Math.max(0, staleMs - (isAbsent ? 0 : allowedStaleMs))
    const earlyMs = loadMs === 0 ? 0 : -loadMs * Math.log(1 - random.fraction('cache-refresh'))
    const refreshMs = staleMs + Math.floor(Math.min(earlyMs, freshMs / 4))
    return { value, retainMs, staleMs, expiredMs, refreshMs }
  }

  return {
    values,
    async encode(value, loadMs) {
      const isLoaded = loadMs !== undefined
      const stored: StoredValue =
        value instanceof AlreadyStored
          ? value.stored
          : isLoaded && (value === undefined || value === null)
            ? { version: present, value }
            : await values.store(value)
      const json = stored.value
      const isAbsent = isLoaded && (json === undefined || json === null)
      // What was loaded together must not end together.
      const share = isLoaded ? 1 - random.fraction('cache-jitter') / 10 : 1
      const freshMs = Math.ceil(share * (isAbsent ? settings.absentMs : settings.freshMs))
      const staleMs = isAbsent ? 0 : settings.staleMs
      const head = [stored.version, freshMs, staleMs, Math.round(loadMs ?? 0)]
      return {
        text: JSON.stringify(
          json === undefined ? head : [...head, json, ...(stored.codec ? [true] : [])],
        ),
        retainMs: freshMs + staleMs,
      }
    },
    decode(text) {
      const stored = parsed(subject, text)
      const [version, , , , json, needsCodec] = stored
      if (json === undefined || json === null) return entryOf(stored, json as Value)
      const value =
        version === present && codec === undefined && !needsCodec
          ? parseMaybeAsync(schema, json, subject)
          : values.read({ version, value: json, ...(needsCodec && { codec: true }) })
      if (value instanceof Promise) return value.then((later) => entryOf(stored, later))
      return entryOf(stored, value)
    },
  }
}

function parsed(subject: string, text: string): Stored {
  let cause: unknown
  try {
    const stored = JSON.parse(text)
    if (Array.isArray(stored) && typeof stored[3] === 'number') return stored as unknown as Stored
  } catch (error) {
    cause = error
  }
  throw new SchemaMismatchError(`${subject} is not in the format of a cache entry`, { cause })
}
