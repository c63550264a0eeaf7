/**
 * Encrypts the stored documents of an index, once for all replicas. Ids, words and the values of indexed fields stay readable,
 * because the engine searches them.
 */
import type { Encryption } from '../../core/ports/data/encryption.ts'
import type { StoredDocument } from '../../core/ports/search/search-store.ts'
import type { IndexShards } from './index-shards.ts'

/** @param index as it is stored. A tombstone stays empty. */
export function withEncryption(
  shards: IndexShards,
  encryption: Encryption,
  index: string,
): IndexShards {
  const bodyOf = ({ id, body }: StoredDocument): string =>
    body && encryption.decrypt(body, ['search', index, id])
  const decrypt = (stored: StoredDocument): StoredDocument => ({ ...stored, body: bodyOf(stored) })
  return {
    ...shards,
    bodyOf,
    apply({ id, body, ...rest }) {
      const encrypted = body && encryption.encrypt(body, ['search', index, id])
      return shards.apply({ ...rest, id, body: encrypted })
    },
    async fetch(ids) {
      const found = await shards.fetch(ids)
      return new Map(Array.from(found, ([id, stored]) => [id, decrypt(stored)]))
    },
    async scan(cursor, limit) {
      const { documents, next } = await shards.scan(cursor, limit)
      return { documents: documents.map(decrypt), next }
    },
  }
}
