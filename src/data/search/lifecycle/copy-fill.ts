/**
 * Fills a generation from the documents of another, with their versions.
 *
 * Processes of 0.5 write only to the first generation, so the copy from it goes on after the switch. It follows the shards' logs, or
 * compares the two generations from time to time if the engine has no log.
 */
import type { StoredDocument } from '../../../ports/search/search-store.ts'
import type { IndexShards, ScanCursor } from '../index-shards.ts'
import type { Catalog } from './catalog.ts'
import { storedContent, tombstone } from './contents.ts'
import type { IndexContext } from './context.ts'
import type { FillStep, Progress } from './filler.ts'
import { type Generation, isSharedWithOldReleases, storedName } from './generations.ts'

interface CopyCursor {
  readonly scan?: ScanCursor | undefined
  /** By the id of a replica. */
  readonly positions?: Readonly<Record<string, number>>
  readonly endedAtMs?: number
}

type CopyProgress = Progress<CopyCursor>

const pageLength = 250
const compareEveryMs = 60_000

export function createCopyFill(context: IndexContext, catalog: Catalog): FillStep {
  const { node, name, store } = context
  const { clock } = node.runtime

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

  async function followLogs(from: IndexShards, own: Generation, progress: CopyProgress) {
    const positions = { ...progress.cursor?.positions }
    let { count } = progress
    let step: Progress['step'] = 'done'
    for (const set of from.sets) {
      const { replica, changes } = await set.read(async ({ replication }) => ({
        replica: replication?.id ?? '',
        changes: (await replication?.changes(positions[replication.id] ?? 0, pageLength)) ?? [],
      }))
      const last = changes.at(-1)
      if (last === undefined) continue
      await copy(own, changes)
      positions[replica] = last.position
      count += changes.length
      if (changes.length === pageLength) step = 'copy'
    }
    if (count === progress.count && progress.step === 'done') return undefined
    return { ...progress, step, count, cursor: { positions } }
  }

  async function scanPage(
    from: IndexShards,
    own: Generation,
    progress: CopyProgress,
    sweeps: boolean,
  ) {
    const { documents, next } = await from.scan(progress.cursor?.scan, pageLength)
    await copy(own, documents)
    const step = next ? 'copy' : sweeps ? 'sweep' : 'done'
    return {
      ...progress,
      step,
      count: progress.count + documents.length,
      cursor: { scan: next },
    } as const
  }

  /** A write reaches `from` first, so a document that is missing there has been deleted since. */
  async function sweepPage(from: IndexShards, own: Generation, progress: CopyProgress) {
    const target = catalog.shardsOf(own)
    const { documents, next } = await target.scan(progress.cursor?.scan, pageLength)
    const present = await from.fetch(documents.map(({ id }) => id))
    const gone = documents.filter(({ id, body }) => body !== '' && !present.has(id))
    await Promise.all(
      gone.map(({ id, version }) => target.apply({ id, version: version + 1, ...tombstone })),
    )
    const cursor = { scan: next, endedAtMs: clock.wallMs() }
    return { ...progress, step: next ? 'sweep' : 'done', cursor } as const
  }

  return async ({ live }, own, stored) => {
    const others = live.filter((generation) => generation !== own)
    const shared = others.find(isSharedWithOldReleases)
    if (own.phase === 'ready' && shared === undefined) return undefined
    const origin = shared ?? others.findLast(({ phase }) => phase === 'ready') ?? others[0]
    if (origin === undefined) return { input: '', step: 'done', count: 0 }
    const input = storedName(name, origin)
    const from = catalog.shardsOf(origin)
    const first: CopyProgress = { input, step: 'copy', count: 0 }
    const progress = stored?.input === input ? (stored as CopyProgress) : first
    // A replica may lack writes that the others have confirmed.
    if (progress === first && origin.layout.copies > 1) await from.repair()
    if (shared && !store.capabilities.distributes) return followLogs(from, own, progress)
    if (progress.step === 'copy') return scanPage(from, own, progress, shared !== undefined)
    if (progress.step === 'sweep') return sweepPage(from, own, progress)
    const idleMs = Math.abs(clock.wallMs() - (progress.cursor?.endedAtMs ?? 0))
    return idleMs < compareEveryMs ? undefined : first
  }
}
