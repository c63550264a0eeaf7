/**
 * Fills a generation from the documents of another, with their versions.
 */
import type { StoredDocument } from '../../../core/ports/search/search-store.ts'
import type { ScanCursor } from '../index-shards.ts'
import type { Catalog } from './catalog.ts'
import { storedContent } from './contents.ts'
import type { IndexContext } from './context.ts'
import type { FillStep, Progress } from './filler.ts'
import { type Generation, storedName } from './generations.ts'

interface CopyCursor {
  readonly scan?: ScanCursor | undefined
}

type CopyProgress = Progress<CopyCursor>

const pageLength = 250

export function createCopyFill(context: IndexContext, catalog: Catalog): FillStep {
  const { node, name } = context

  async function copy(own: Generation, documents: readonly StoredDocument[]): Promise<void> {
    const target = catalog.shardsOf(own)
    const present = await target.fetch(documents.map(({ id }) => id))
    const missing = documents.filter(({ id, version, body }) => {
      const stored = present.get(id)
      return (
        !stored || stored.version < version || (stored.version === version && stored.body < body)
      )
    })
    await Promise.all(
      missing.map(async ({ id, version, body }) =>
        target.apply({ id, version, ...(await storedContent(context, own, { id, body })) }),
      ),
    )
    node.observer.count('searchDocumentsCopied', { index: name }, missing.length)
  }

  return async ({ live }, own, stored) => {
    if (own.phase === 'ready') return undefined
    const others = live.filter((generation) => generation !== own)
    const origin = others.findLast(({ phase }) => phase === 'ready') ?? others[0]
    if (origin === undefined) return { input: '', step: 'done', count: 0 }
    const input = storedName(name, origin)
    const from = catalog.shardsOf(origin)
    const first: CopyProgress = { input, step: 'copy', count: 0 }
    const isBegun = stored?.input === input && stored.step === 'copy'
    const progress = isBegun ? (stored as CopyProgress) : first
    // A replica may lack writes that the others have confirmed.
    if (!isBegun && origin.layout.copies > 1) await from.repair()
    const { documents, next } = await from.scan(progress.cursor?.scan, pageLength)
    await copy(own, documents)
    const count = progress.count + documents.length
    return { input, step: next ? 'copy' : 'done', count, cursor: { scan: next } }
  }
}
