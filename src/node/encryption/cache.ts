/**
 * Encrypts the values of a cache store. An entry that cannot be decrypted counts as a miss, and is loaded again.
 */
import { errorFields } from '../../core/errors/describe-error.ts'
import type { Observer } from '../../core/observability/observer.ts'
import type { CacheAnswer, CacheStore } from '../../core/ports/data/cache-store.ts'
import {
  type Encryption,
  plainBytesMax,
  requireEncryptable,
} from '../../core/ports/data/encryption.ts'

export function encryptedCache(
  inner: CacheStore,
  encryption: Encryption,
  observer: Observer,
): CacheStore {
  const valueMaxBytes = plainBytesMax(inner.capabilities.valueMaxBytes)

  function encrypt(space: string, key: string, value: string): string {
    requireEncryptable('value', value, valueMaxBytes)
    return encryption.encrypt(value, ['cache', space, key])
  }

  function decrypt(space: string, key: string, result: CacheAnswer): CacheAnswer {
    if (result.value === undefined) return result
    try {
      return { ...result, value: encryption.decrypt(result.value, ['cache', space, key]) }
    } catch (error) {
      observer.event('decryptionFailed', errorFields(error))
      return { leftMs: 0, right: result.right }
    }
  }

  const readAll = inner.readAll?.bind(inner)
  return {
    capabilities: { ...inner.capabilities, valueMaxBytes },
    async read(space, key, claim) {
      const stored = await inner.read(space, key, claim)
      const result = decrypt(space, key, stored)
      const isUnreadable = stored.value !== undefined && result.value === undefined
      if (!isUnreadable || claim === undefined || result.right !== undefined) return result
      // The store grants no fill lease while the unreadable entry exists.
      await inner.drop(space, [key])
      return decrypt(space, key, await inner.read(space, key, claim))
    },
    fill: async (lease, value, retainMs) =>
      inner.fill(lease, encrypt(lease.space, lease.key, value), retainMs),
    put: async (space, key, value, retainMs) =>
      inner.put(space, key, encrypt(space, key, value), retainMs),
    release: (lease) => inner.release(lease),
    drop: (space, keys, onDropped) =>
      inner.drop(
        space,
        keys,
        onDropped && ((key, old) => onDropped(key, decrypt(space, key, old))),
      ),
    ...(readAll && {
      readAll: async (space, keys) =>
        (await readAll(space, keys)).map((answer, index) =>
          decrypt(space, keys[index] as string, answer),
        ),
    }),
    ...(inner.prepare && { prepare: inner.prepare.bind(inner) }),
    ...(inner.changes && { changes: inner.changes.bind(inner) }),
    ...(inner.clear && { clear: inner.clear.bind(inner) }),
    ...(inner.trim && { trim: inner.trim.bind(inner) }),
    ...(inner.sweep && { sweep: inner.sweep.bind(inner) }),
    ...(inner.servers && { servers: inner.servers.bind(inner) }),
    ...(inner.serverOf && { serverOf: inner.serverOf.bind(inner) }),
    watch: (space, onChange, polls) => inner.watch(space, onChange, polls),
  }
}
