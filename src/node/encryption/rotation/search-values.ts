/**
 * Scans the documents of the search indexes that a namespace has opened with secrets.
 */

import type { StoredValues } from '../../../core/ports/data/stored-values.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { SearchStore } from '../../../core/ports/search/search-store.ts'
import { createIndexShards, type ScanPage } from '../../../features/search/index-shards.ts'
import { readLayout } from '../../../features/search/lifecycle/generations.ts'

const pageLength = 250

/** @param names as they are stored, with their generations. */
export async function* searchValues(
  node: HoldfastNode,
  store: SearchStore,
  names: readonly string[],
): ReturnType<StoredValues> {
  for (const index of names) {
    const layout = await store.layoutOf?.(index)
    // The generation has been dropped.
    if (layout === undefined) continue
    const { shards, copies } = readLayout(index, layout)
    const opened = createIndexShards(
      { node, store, signal: node.signal },
      { index, layout, shards, copies, confirmedBy: copies },
    )
    try {
      let page: ScanPage | undefined
      do {
        page = await opened.scan(page?.next, pageLength)
        for (const { id, body } of page.documents)
          if (body !== '') yield { place: ['search', index, id], stored: body }
      } while (page.next !== undefined)
    } finally {
      opened.close()
    }
  }
}
