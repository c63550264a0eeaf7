/**
 * Fills a generation from its table: at first, and after each reset. The follower runs meanwhile. Each call of the step
 * does one page and returns the progress to store, so another process can resume. A pass has these steps:
 *
 * - `copy` loads every key of the table.
 * - `sweep` loads the ids of the documents that the pass has not written, which removes those whose rows are gone.
 * - `done`, or `refused` if too many rows were bad. A refused pass is checked again from time to time.
 */
import { sleep } from '../../../../core/runtime/sleep.ts'
import type { KeyCursor } from '../../../table-changes/keys.ts'
import type { ScanCursor } from '../../index-shards.ts'
import { writeViewAgeMaxMs } from '../catalog.ts'
import type { FillStep, Progress } from '../filler.ts'
import type { Generation } from '../generations.ts'
import { countDocuments } from '../registers.ts'
import { forgetRejected, rejectedRowsOf } from './rejected-rows.ts'
import { feedOf, isFilled, lastResetOf } from './resets.ts'
import { patientLoadMs, type Retries } from './retries.ts'
import { loadLengthMax, nextVersion, type TableContext } from './row-loader.ts'
import { idOfKey } from './source-option.ts'

interface TableCursor {
  readonly feed: string
  /** Every load of this pass has a higher version. */
  readonly since: number
  /** The rows that were not indexed because of an error. */
  readonly badCount: number
  readonly keys?: KeyCursor | undefined
  readonly scan?: ScanCursor | undefined
  /** The generation is new, so it lacks the rows that are still to be copied. */
  readonly isFirst?: boolean
}

type TableProgress = Progress<TableCursor> & { readonly cursor: TableCursor }

/** A rebuild is refused if bad rows have cost it more than this share of the serving generation's documents. */
const lostShareMax = 0.1
/** The first changes can arrive before the fill begins. With more documents, the index was in use before it got `source`. */
const earlyDocumentsMax = 5_000
const refusedCheckMs = 30_000

export function createTableFill(context: TableContext, retries: Retries): FillStep {
  const { node, name: index, source, catalog, stopping } = context
  const { clock, timers } = node.runtime
  const feed = source.changes.feedId
  /** Whether this process has begun a pass, as opposed to only resuming that of another. */
  let hasBegun = false
  let checkDueMs = 0

  async function load(generation: Generation, ids: readonly string[]) {
    const request = { generation, ids, timeoutMs: patientLoadMs, givesUp: false }
    const result = await retries.load(request)
    // An outage must not pass for a table of bad rows.
    if (result.failed.length === loadLengthMax) throw result.error
    await retries.add(generation, result.failed)
    return result
  }

  async function copyPage(own: Generation, progress: TableProgress): Promise<TableProgress> {
    const { cursor } = progress
    const { keys, next } = await (await source.changes.reader()).keys(cursor.keys, loadLengthMax)
    const ids = keys.map((key) => idOfKey(source, key))
    const { rejected, failed, misnamedCount } = await load(own, ids)
    return {
      ...progress,
      step: next ? 'copy' : 'sweep',
      count: progress.count + keys.length,
      cursor: {
        ...cursor,
        badCount: cursor.badCount + rejected.length + failed.length + misnamedCount,
        keys: next,
      },
    }
  }

  async function sweepPage(own: Generation, progress: TableProgress): Promise<TableProgress> {
    const { cursor } = progress
    const { documents, next } = await catalog.shardsOf(own).scan(cursor.scan, loadLengthMax)
    const latest = await nextVersion(context)
    // A version above the counter cannot be from this pass. It comes from a clock, or from before a restore of the
    // database.
    const isLoaded = (version: number) => version > cursor.since && version < latest
    const unseen = documents.filter(({ version, body }) => body !== '' && !isLoaded(version))
    await load(
      own,
      unseen.map(({ id }) => id),
    )
    // The switch should not come just before rows that an outage has delayed.
    if (!next && own.phase === 'filling') await retries.run(await catalog.read(0), own)
    if (next) return { ...progress, step: 'sweep', cursor: { ...cursor, scan: next } }
    const step = (await isRefused(own, cursor)) ? 'refused' : 'done'
    return { ...progress, step, cursor: { ...cursor, scan: next } }
  }

  async function begin(own: Generation, last: TableCursor | undefined): Promise<TableProgress> {
    // After this time, a process of the previous feed that still writes also requests another fill.
    if (last?.feed !== undefined && last.feed !== feed)
      await sleep(timers, 1.1 * writeViewAgeMaxMs, { signal: stopping, background: true })
    const input = lastResetOf(await catalog.read(0), own) ?? ''
    await forgetRejected(rejectedRowsOf(context, catalog, own))
    const isFirst =
      last === undefined && (await countDocuments(catalog.shardsOf(own))) <= earlyDocumentsMax
    const cursor = { feed, since: await nextVersion(context), badCount: 0, isFirst }
    hasBegun = true
    return { input, step: 'copy', count: 0, cursor }
  }

  /** A faulty `load` must not replace a working generation with one that lacks many of its documents. */
  async function isRefused(own: Generation, { badCount }: TableCursor): Promise<boolean> {
    if (badCount === 0 || own.phase === 'ready') return false
    const { serving = own } = await catalog.read(0)
    const total = await countDocuments(catalog.shardsOf(serving))
    const rows = Math.min(badCount, total - (await countDocuments(catalog.shardsOf(own))))
    checkDueMs = clock.monotonicMs() + refusedCheckMs
    if (rows <= lostShareMax * total) return false
    if (hasBegun)
      node.observer.event('searchRebuildRefused', { index, generation: own.number, rows, total })
    return true
  }

  return async (view, own, stored) => {
    if (feedOf(view, own) !== feed || isFilled(view, own)) return undefined
    const progress = stored as TableProgress
    const cursor = stored?.cursor as TableCursor | undefined
    if (cursor?.feed !== feed || progress.step === 'done') return begin(own, cursor)
    // A pass is finished before the next begins, so frequent resets do not starve it.
    if (progress.step === 'copy') return copyPage(own, progress)
    if (progress.step === 'sweep') return sweepPage(own, progress)
    // This process may have a corrected `load`.
    if (!hasBegun || progress.input !== lastResetOf(view, own)) return begin(own, cursor)
    // Changes and retries may have brought the missing rows.
    if (clock.monotonicMs() < checkDueMs || (await isRefused(own, cursor))) return undefined
    return { ...progress, step: 'done' }
  }
}
