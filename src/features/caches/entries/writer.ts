/**
 * The changes of a cache. Each one reaches the shared tier first, and then the near tier and the loads of this process.
 *
 * Without `save`, `set` stores the entry. With it, `set` writes to the source or its journal and then removes the
 * entry, which the next read loads. If a change may have happened and its removal fails, the old entry could be served
 * until it expires. So the removal is then repeated in the background (`dropLater`).
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  CapabilityMissingError,
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { requireInteger, requireOptions } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { CacheAnswer } from '../../../core/ports/data/cache-store.ts'
import type { CacheContext } from '../context.ts'
import type { EncodedEntry, EntryCodec } from '../entry.ts'
import { resetTagsOf } from '../invalidation/follows.ts'
import { spellingTags } from '../invalidation/spellings.ts'
import { type CacheSetOptions, retainMaxMs, type Settings } from '../options.ts'
import { rethrowInvalid, type SharedTier } from '../shared-tier.ts'
import type { Source } from '../source.ts'
import type { Cleanup } from './cleanup.ts'
import { toTagKey, toTagKeys } from './keys.ts'
import type { Tags } from './tags.ts'
import { createWriteOrder } from './write-order.ts'

export interface Writer<Value> {
  set(key: string, value: Value, options?: CacheSetOptions): Promise<void>
  /** Deletes a key, and returns what it held. */
  take(key: string): Promise<CacheAnswer>
  deleteTag(tag: string): Promise<void>
  clear(): Promise<void>
}

interface WriterParts<Value> {
  readonly shared: SharedTier
  readonly entries: EntryCodec<Value>
  readonly tags: Tags
  readonly cleanup: Cleanup
  readonly source: Source<Value>
  requireOpen(): void
  /** @returns the stored key. */
  requireKey(key: string): string
  drop(storedKeys: readonly string[]): Promise<void>
  invalidateLocally(storedKeys: readonly string[] | 'all'): void
}

const setNames = optionNames<CacheSetOptions>(
  { freshMs: true, tags: true },
  { ttl: 'freshMs', ttlMs: 'freshMs' },
)

export function createWriter<Value>(
  context: CacheContext,
  { staleMs, timeoutMs, saveEveryMs, mappings }: Settings<Value>,
  parts: WriterParts<Value>,
): Writer<Value> {
  const { node, name } = context
  const { shared, entries, tags, cleanup, requireOpen, requireKey, drop, invalidateLocally } = parts
  const { write, discard } = parts.source
  const setSubject = `set() of the cache "${name}"`
  const inOrder = createWriteOrder(context, timeoutMs, dropLater)
  const isWriteThrough = write !== undefined && saveEveryMs === undefined
  /** The `set` calls that are storing an entry, with its tags. `deleteTag` and `clear` must not overtake them. */
  const storing = new Map<Promise<unknown>, readonly string[]>()

  function dropLater(storedKey: string): void {
    shared.dropLater(storedKey)
    invalidateLocally([storedKey])
  }
  /** Handles a failed removal: repeats it in the background, and tells the caller that the outcome is unknown. */
  const retryLater =
    (storedKey: string) =>
    (error: unknown): never => {
      if (outcomeOf(error) === 'invalid') throw error
      dropLater(storedKey)
      const message = `the cache "${name}" may serve the old value until its store answers`
      throw new OutcomeUnknownError(message, { cause: error })
    }
  const dropWithRetry = (storedKey: string) => drop([storedKey]).catch(retryLater(storedKey))
  /** Handles a failed change of the source: if it may have happened, the entry is removed before the error is thrown. */
  const afterFailedChange = (storedKey: string) => async (error: unknown) => {
    if (outcomeOf(error) === 'unknown') await dropWithRetry(storedKey).catch(() => {}) // the shared tier reports it
    throw error
  }
  /** A failure before the write has stored nothing, whatever its own outcome is. */
  function beforeWrite(cause: unknown): never {
    if (outcomeOf(cause) !== 'unknown') throw cause
    throw new UnavailableError(`${setSubject} stored no value: ${errorMessage(cause)}`, { cause })
  }

  async function put(storedKey: string, entry: EncodedEntry, ownTags: readonly string[]) {
    const tagKeys =
      mappings.length > 0
        ? [...ownTags, ...(await resetTagsOf(shared).catch(beforeWrite))]
        : ownTags
    let { text, retainMs, withTags } = entry
    try {
      if (tagKeys.length > 0)
        text = withTags(await tags.versions(tagKeys, retainMs, true).catch(beforeWrite))
      await shared.put(storedKey, text, retainMs)
    } catch (error) {
      if (outcomeOf(error) !== 'invalid') shared.dropLater(storedKey)
      throw error
    } finally {
      invalidateLocally([storedKey])
      cleanup.countWrite()
    }
  }
  function remove(storedKey: string): Promise<CacheAnswer> {
    return shared
      .take(storedKey)
      .finally(() => invalidateLocally([storedKey]))
      .catch(retryLater(storedKey))
  }

  return {
    async set(key, value, options) {
      const storedKey = requireKey(key)
      requireOptions('options of set', options)
      checkOptionNames(node, setSubject, options, setNames)
      const freshMs = options?.freshMs
      if (freshMs !== undefined)
        requireInteger(`freshMs of ${setSubject}`, freshMs, 1, retainMaxMs - staleMs)
      const tagKeys = options?.tags === undefined ? [] : toTagKeys(node.runtime, name, options.tags)
      if (!write) {
        const encoding = entries.encode(value, undefined, freshMs)
        const toChange = (entry: EncodedEntry) => () =>
          put(storedKey, entry, [...tagKeys, ...spellingTags(node.runtime, mappings, key)])
        const prepared = encoding instanceof Promise ? encoding.then(toChange) : toChange(encoding)
        const setting = inOrder(storedKey, 'set', prepared)
        storing.set(setting, tagKeys)
        try {
          return await setting
        } finally {
          storing.delete(setting)
        }
      }
      if (freshMs !== undefined || tagKeys.length > 0) {
        throw new InvalidArgumentError(
          `with save, ${setSubject} removes the entry, so it takes no freshMs or tags; set freshMs on the cache, and call addTags in load`,
        )
      }
      // The value is validated and copied at once, but written only in its turn among the changes of this key.
      const prepared = pausedAt((turn) =>
        write(key, value, () => turn().then(() => shared.open().catch(rethrowInvalid))),
      )
      await inOrder(storedKey, isWriteThrough ? 'save' : 'set', prepared).catch(
        afterFailedChange(storedKey),
      )
      // Delete instead of overwriting, because two writers can reach the source and the cache in different orders.
      await dropWithRetry(storedKey).catch((cause: unknown) => {
        throw new OutcomeUnknownError(`the value is saved, but ${errorMessage(cause)}`, {
          cause,
          details: { saved: true },
        })
      })
    },
    async take(key) {
      const storedKey = requireKey(key)
      if (!write) {
        const removing = inOrder(storedKey, 'delete', () => remove(storedKey))
        return (await removing) ?? { leftMs: 0 }
      }
      // With `save`, every change ends in a removal, so only those of the journal need an order. A write-through `save` may
      // itself delete its key.
      const discardNow = async () => discard?.(storedKey)
      const discarding = isWriteThrough
        ? discardNow()
        : inOrder(storedKey, 'delete', Promise.resolve(discardNow))
      await discarding.catch((error: unknown) => {
        if (outcomeOf(error) === 'not-applied') dropLater(storedKey)
        return afterFailedChange(storedKey)(error)
      })
      return remove(storedKey)
    },
    async deleteTag(tag) {
      const tagKey = toTagKey(node.runtime, name, tag)
      requireOpen()
      await Promise.allSettled(
        [...storing].flatMap(([set, keys]) => (keys.includes(tagKey) ? [set] : [])),
      )
      await tags.logDeletion(tagKey)
      await dropWithRetry(tagKey)
    },
    async clear() {
      requireOpen()
      await Promise.allSettled(storing.keys())
      const store = await shared.open()
      if (!store.clear) {
        throw new CapabilityMissingError(
          `the store of the cache "${name}" cannot list its keys for clear(); give all entries one tag, and call deleteTag()`,
        )
      }
      // Its duration grows with the cache, so only the driver's time limit for each statement applies.
      try {
        await store.clear(name)
      } catch (cause) {
        if (outcomeOf(cause) === 'invalid') throw cause
        const message = `the cache "${name}" may be cleared only in part: ${errorMessage(cause)}; call clear() again`
        throw new OutcomeUnknownError(message, { cause })
      } finally {
        invalidateLocally('all')
      }
    },
  }
}

/** Runs `work` until it asks for its turn, and returns a function that runs the rest. */
function pausedAt(
  work: (turn: () => Promise<void>) => Promise<void>,
): Promise<() => Promise<void>> {
  return new Promise((resolve, reject) => {
    const working: Promise<void> = work(
      () =>
        new Promise((proceed) =>
          resolve(() => {
            proceed()
            return working
          }),
        ),
    )
    working.catch(reject)
  })
}
