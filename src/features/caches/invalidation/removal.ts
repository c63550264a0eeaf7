/**
 * Removes the keys and tags that a committed transaction has invalidated. After an error, the caller repeats all of them.
 */
import { spellingTagPrefix, tagPrefix } from '../entries/keys.ts'
import type { Tags } from '../entries/tags.ts'

/** Takes stored keys, of entries or of tags. */
export type Remove = (storedKeys: readonly string[]) => Promise<void>

/** The limit of the cache port. */
const dropMax = 100

export function createRemoval(tags: Tags, drop: Remove): Remove {
  return async (storedKeys) => {
    const distinct = [...new Set(storedKeys)]
    for (let from = 0; from < distinct.length; from += dropMax) {
      const keys = distinct.slice(from, from + dropMax)
      const tagKeys = keys.filter(
        (key) => key.startsWith(tagPrefix) && !key.startsWith(spellingTagPrefix),
      )
      if (tagKeys.length > 0) await Promise.all(tagKeys.map((key) => tags.logDeletion(key)))
      await drop(keys)
    }
  }
}
