/**
 * The source of a cache is the user's `load` and `save`. With write-behind, a journal stands in front of them
 * (`write-behind.ts`): a record for each key whose latest value is not saved yet.
 *
 * | options | `write` | a load |
 * | --- | --- | --- |
 * | no `save` | absent | calls `load` |
 * | `save` (write-through) | calls `save`, in place of a leftover value if there is one | prefers a leftover value |
 * | `save` and `saveEveryMs` (write-behind) | writes the journal | prefers the journal |
 *
 * A *leftover* is a value that a process with `saveEveryMs` has put in the journal, as before a deploy that removed that
 * option. If write-through ignored it, loads would miss that value, and its late save would overwrite a newer one.
 */

import { InvalidArgumentError, isRefusal, outcomeOf } from '../../core/errors/errors.ts'
import { escapedError, markCrossed, throwIfRefusal } from '../../core/errors/inner-outcome.ts'
import { shownType } from '../../core/options/arguments.ts'
import {
  createResponseLimit,
  isStoreOverloaded,
} from '../../core/primitives/calls/response-limit.ts'
import { timeoutExecutor } from '../../core/resilience/timeout.ts'
import { limitCall } from '../../core/runtime/lifecycle/calls/call-limit.ts'
import { copyValue } from '../../core/values/copy-value.ts'
import type { StoredValue, VersionedValues } from '../../core/values/versioned.ts'
import type { CacheContext, Timestamp } from './context.ts'
import { toKeyText, toStoredKey } from './entries/keys.ts'
import { AlreadyStored } from './entry.ts'
import type { CacheLoadAllOptions, Load, LoadAll, SaveOptions, Settings } from './options.ts'
import { createJournal, type Journal } from './write-behind.ts'

/** Gives what the user's `load` gives, or an `AlreadyStored`. */
export type SourceLoad = Load<unknown>
export type SourceLoadAll = (
  keys: string[],
  options: CacheLoadAllOptions,
) => Promise<Map<string, unknown>>

/** Stands in the result of a `SourceLoadAll` for a key that has failed alone. */
export class FailedKey {
  readonly reason: string

  constructor(reason: string) {
    this.reason = reason
  }
}

export interface Source<Value> {
  readonly load: SourceLoad | undefined
  readonly loadAll: SourceLoadAll | undefined
  /** Once this resolves, `load` returns this value or a later one. The value is encoded immediately and written after `ready`. */
  write?(key: string, value: Value, ready: () => Promise<unknown>): Promise<void>
  /** Once this resolves, no value that was set up to `upTo` is loaded or saved. */
  discard?(storedKey: string, upTo?: Timestamp): Promise<void>
}

export function createSource<Value>(
  context: CacheContext,
  { load, loadAll: givenLoadAll, save, saveEveryMs, timeoutMs, coherence, copies }: Settings<Value>,
  values: VersionedValues<Value, unknown>,
  drop: (keys: readonly string[]) => Promise<void>,
  beforeSaves: () => Promise<void>,
): Source<Value> {
  const loadAll = givenLoadAll && withTextKeys(context.name, givenLoadAll)
  if (!save) return { load, loadAll }
  const { node, name, calls, stopped } = context
  const storedKey = (key: string): string => toStoredKey(node.runtime, key)
  const timed = timeoutExecutor(node.runtime, { timeoutMs })
  const subject = `a save of the cache "${name}"`
  const saveNow = async (key: string, value: Value, more?: SaveOptions) => {
    const saveAndDrop = async (signal: AbortSignal): Promise<unknown> => {
      try {
        return await save(key, value, { ...more, signal })
      } catch (cause) {
        throw escapedError(cause)
      } finally {
        // After a timeout, the caller has already dropped the entry, and a load may since have cached the value from before
        // this save. So the entry is dropped again. The shared tier reports a failure.
        if (signal.aborted) await drop([storedKey(key)]).catch(() => {})
      }
    }
    const limit = { subject, signal: more?.signal ?? stopped, outcome: 'unknown' } as const
    // Counted apart from `set`, because it can outlast its timeout.
    const result = await timed.execute(
      ({ signal }) => calls.run(() => limitCall(node.runtime, limit, () => saveAndDrop(signal))),
      { signal: limit.signal },
    )
    if (isRefusal(result)) throw markCrossed(result)
  }
  const writeThrough =
    (saveCopy: (key: string, value: Value) => Promise<void>) =>
    async (key: string, value: Value, ready: () => Promise<unknown>): Promise<void> => {
      const copying = (async () => ({ copy: copyValue(value) }))()
      copying.catch(() => {}) // awaited below; `store` has the better error for an unreadable value
      await values.store(value)
      const { copy } = await copying
      await ready()
      await saveCopy(key, copy)
    }
  // Without an engine for records, a journal would be in the default SQLite file. Write-through looks for leftovers there only
  // if the cache uses that file anyway, because the lookup would otherwise create it.
  const usesDefaultFile = !node.hasEngine('cache') && coherence !== 'mesi' && copies === undefined
  if (saveEveryMs === undefined && !node.hasEngine('records') && !usesDefaultFile)
    return { load, loadAll, write: writeThrough(saveNow) }
  const unsaved = node.part('cache journal', name, {}, () =>
    createJournal(context, {
      saveEveryMs,
      timeoutMs,
      beforeSaves,
      async save(key, stored, options) {
        await saveNow(key, await values.read(stored), options)
        await drop([key]) // the process that set it may have died before its own drop
      },
    }),
  )
  const find =
    saveEveryMs === undefined ? createLeftoverLookup(context, unsaved, timeoutMs) : unsaved.get
  const latest = preferUnsaved({ load, loadAll }, (key) => find(storedKey(key)))
  if (saveEveryMs === undefined) {
    return {
      ...latest,
      async discard(key, upTo) {
        if (await find(key)) await unsaved.discard(key, upTo)
      },
      write: writeThrough(async (key, value) =>
        (await find(storedKey(key)))
          ? unsaved.supersede(key, () => saveNow(key, value))
          : saveNow(key, value),
      ),
    }
  }
  return {
    discard: unsaved.discard,
    ...latest,
    async write(key, value, ready) {
      // Any process may save a record of the journal, and needs the key itself for `save`.
      if (storedKey(key) !== key) {
        throw new InvalidArgumentError(
          `with saveEveryMs, a key of the cache "${name}" must be valid Unicode of 1 to 512 characters, not blank and without NUL; encode or shorten it`,
        )
      }
      const stored = await values.store(value)
      await ready()
      await unsaved.set(key, stored)
    },
  }
}

function withTextKeys(name: string, loadAll: LoadAll<unknown>): SourceLoadAll {
  const subject = `the result of loadAll of the cache "${name}"`
  const keySubject = `a key in ${subject}`
  return async (keys, options) => {
    const result = throwIfRefusal(await loadAll([...keys], options))
    if (typeof result?.get !== 'function' || typeof result[Symbol.iterator] !== 'function') {
      throw new InvalidArgumentError(
        `${subject} is ${shownType(result)}; expected a Map from keys to values`,
      )
    }
    const values = new Map<string, unknown>()
    for (const [key, value] of result) values.set(toKeyText(keySubject, key), value)
    const missing = keys.filter((key) => !values.has(key))
    const unaskedCount = values.size - (keys.length - missing.length)
    if (unaskedCount === 0) return values
    // The missing values may be among the others, and must not count as "not found".
    const message = `${subject} has ${unaskedCount} keys that were not asked for, and lacks this one; expected a Map keyed by the keys that it is given`
    for (const key of missing) values.set(key, new FailedKey(message))
    return values
  }
}

type Loads = Pick<Source<unknown>, 'load' | 'loadAll'>

/** A value in the journal is newer than that of the source. */
function preferUnsaved(
  { load, loadAll }: Loads,
  find: (key: string) => Promise<StoredValue | undefined>,
): Loads {
  return {
    load:
      load &&
      (async (key, options) => {
        const stored = await find(key)
        return stored ? new AlreadyStored(stored) : load(key, options)
      }),
    loadAll:
      loadAll &&
      (async (keys, options) => {
        const unsaved: (StoredValue | undefined)[] = []
        for (let from = 0; from < keys.length; from += lookupsMax)
          unsaved.push(...(await Promise.all(keys.slice(from, from + lookupsMax).map(find))))
        const others = keys.filter((_, index) => !unsaved[index])
        const values =
          others.length > 0 ? await loadAll(others, options) : new Map<string, unknown>()
        for (const [index, stored] of unsaved.entries())
          if (stored) values.set(keys[index] as string, new AlreadyStored(stored))
        return values
      }),
  }
}

/** More at once could time out while they wait for a connection. */
const lookupsMax = 32
const lookupTimeoutMs = 1_000
const pauseMs = 5_000

/**
 * The journal as a write-through cache sees it. Processes with `saveEveryMs` may have left values in it, or still write
 * them. While none is known, the cache does not depend on the node's records.
 */
function createLeftoverLookup(
  { node, name }: CacheContext,
  journal: Journal,
  timeoutMs: number,
): (key: string) => Promise<StoredValue | undefined> {
  const { runtime } = node
  const store = {}
  const limit = createResponseLimit(node, {
    subject: `the journal of the cache "${name}"`,
    timeoutMs: Math.min(lookupTimeoutMs, Math.ceil(timeoutMs / 5)),
  })
  let retryAtMs = 0
  return async (key) => {
    if (journal.hasValues()) return journal.get(key)
    if (runtime.clock.monotonicMs() < retryAtMs) return undefined
    try {
      return await limit(store, journal.get(key))
    } catch (error) {
      // An overloaded store is not down, and may hold a newer value than the source, so the call fails.
      if (isStoreOverloaded(error)) throw error
      // After any other failure the cache goes on without the journal, whose polls report the outage. A store that can never
      // work holds no leftovers, so it is not asked again.
      const isPermanent = outcomeOf(error) === 'invalid'
      retryAtMs = isPermanent ? Number.POSITIVE_INFINITY : runtime.clock.monotonicMs() + pauseMs
      return undefined
    }
  }
}
