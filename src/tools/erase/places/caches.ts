/**
 * Cache entries, and the logs of changed keys through which near tiers learn of a deletion.
 */
import { reservedPrefix } from '../../../features/caches/entries/keys.ts'
import type { Store } from '../../move/store.ts'
import type { Erasure } from '../erasure.ts'

/** The version and the durations at the start of an entry are not the user's numbers. */
const withoutHead = (entry: string | undefined): string | undefined =>
  entry?.replace(/^\[([\d.e+]+,){3}[\d.e+]+,?/, '[')

export async function eraseInCaches(erasure: Erasure, store: Store): Promise<void> {
  const { node } = erasure
  /** The spaces in which a key holds a value, and whether an entry has counted for that. */
  const loggedKeys = new Map<string, boolean>()
  for await (const item of store.erasure.cacheItems()) {
    const { space } = item
    if (item.type === 'change') {
      if (!loggedKeys.has(space) && erasure.search([item.keys]) === 'found')
        loggedKeys.set(space, false)
      continue
    }
    const { key } = item
    const value = erasure.decrypt({ stored: item.value, place: ['cache', space, key] })
    const verdict = erasure.search([key, withoutHead(value)])
    if (verdict === 'found' && erasure.matcher.finds(key)) loggedKeys.set(space, true)
    await erasure.handle({ feature: 'cache', name: space }, verdict, async () => async () => {
      await (await node.port('cache')).drop(space, [key])
      return 'erased'
    })
  }

  for (const [space, isCounted] of loggedKeys) {
    async function trim(): Promise<'erased'> {
      // The last change stays, so it must be one without a value.
      await (await node.port('cache')).drop(space, [`${reservedPrefix}erased`])
      await store.erasure.trimCacheChanges(space)
      return 'erased'
    }
    if (!isCounted)
      await erasure.handle({ feature: 'cache', name: space }, 'found', async () => trim)
    else if (erasure.isConfirmed) await trim()
  }
}
