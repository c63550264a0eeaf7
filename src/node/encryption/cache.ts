/**
 * Encrypts the values of a cache store. An entry that cannot be decrypted counts as a miss, and is loaded again.
 */
import { errorFields } from '../../errors/describe-error.ts'
import type { Observer } from '../../observability/observer.ts'
import type { CacheAnswer, CacheStore } from '../../ports/data/cache-store.ts'
import { type Encryption, plainBytesMax, requireEncryptable } from '../../ports/data/encryption.ts'

export function encryptedCache(
  inner: CacheStore,
  encryption: Encryption,
  observer: Observer,
): CacheStore {
  const valueMaxBytes = plainBytesMax(inner.capabilities.valueMaxBytes)

  function encrypted(space: string, key: string, value: string): string {
    requireEncryptable('value', value, valueMaxBytes)
    return encryption.encrypt(value, ['cache', space, key])
  }

  function decrypted(space: string, key: string, answer: CacheAnswer): CacheAnswer {
    if (answer.value === undefined) return answer
    try {
      return { ...answer, value: encryption.decrypt(answer.value, ['cache', space, key]) }
    } catch (error) {
      observer.event('decryptionFailed', errorFields(error))
      return { leftMs: 0, right: answer.right }
    }
  }

  return {
    capabilities: { ...inner.capabilities, valueMaxBytes },
    async read(space, key, claim) {
      const stored = await inner.read(space, key, claim)
      const answer = decrypted(space, key, stored)
      const isUnreadable = stored.value !== undefined && answer.value === undefined
      if (!isUnreadable || claim === undefined || answer.right !== undefined) return answer
      // The store grants no fill lease while the unreadable entry exists.
      await inner.drop(space, [key])
      return decrypted(space, key, await inner.read(space, key, claim))
    },
    fill: async (right, value, retainMs) =>
      inner.fill(right, encrypted(right.space, right.key, value), retainMs),
    put: async (space, key, value, retainMs) =>
      inner.put(space, key, encrypted(space, key, value), retainMs),
    release: (right) => inner.release(right),
    drop: (space, keys) => inner.drop(space, keys),
    watch: (space, changed) => inner.watch(space, changed),
  }
}
