/**
 * Fills a generation from its table: at first, and after each reset. A pass loads every key, and then the documents that it has not
 * written, which removes those whose rows are gone. The follower runs meanwhile.
 */
import { sleep } from '../../../../runtime/sleep.ts'
import type { KeyCursor } from '../../../table-changes/keys.ts'
import type { ScanCursor } from '../../index-shards.ts'
import type { View } from '../catalog.ts'
import { type FillStep, type Progress, progressOf } from '../filler.ts'
import { type Generation, registerId } from '../generations.ts'
import { patientLoadMs, type Retries } from './retries.ts'
import { loadLengthMax, loadRows, nextVersion, type TableContext } from './row-loader.ts'
import { idOfKey } from './source-option.ts'

interface TableCursor {
  /** Every load of this pass has a higher version. */
  readonly since: number
  readonly indexedCount: number
  readonly badCount: number
  readonly keys?: KeyCursor | undefined
  readonly scan?: ScanCursor | undefined
}

type TableProgress = Progress<TableCursor> & { readonly cursor: TableCursor }

const emptyRebuildPauseMs = 30_000

/** Changes with each reset. `undefined` before the first. */
export const lastResetOf = (view: View, generation: Generation): string | undefined =>
  view.registers.get(registerId('reset', generation))?.version.toString()

export function isFilled(view: View, generation: Generation): boolean {
  const progress = progressOf(view, generation)
  return progress?.step === 'done' && progress.input === lastResetOf(view, generation)
}

export function createTableFill(context: TableContext, retries: Retries): FillStep {
  const { node, name: index, source, catalog, stopping } = context

  async function load(generation: Generation, ids: readonly string[]) {
    const request = { generation, ids, timeoutMs: patientLoadMs, givesUp: false }
    const result = await loadRows(context, request)
    // An outage must not pass for a table of bad rows.
    if (result.failed.length === loadLengthMax) throw result.error
    await retries.add(generation, result.failed)
    return result
  }

  async function copyPage(own: Generation, progress: TableProgress): Promise<TableProgress> {
    const { cursor } = progress
    const { keys, next } = await (await source.changes.reader()).keys(cursor.keys, loadLengthMax)
    const ids = keys.map((key) => idOfKey(source, key))
    const { indexedCount, rejectedCount, failed } = await load(own, ids)
    return {
      ...progress,
      step: next ? 'copy' : 'sweep',
      count: progress.count + keys.length,
      cursor: {
        since: cursor.since,
        indexedCount: cursor.indexedCount + indexedCount,
        badCount: cursor.badCount + rejectedCount + failed.length,
        keys: next,
      },
    }
  }

  async function sweepPage(own: Generation, progress: TableProgress): Promise<TableProgress> {
    const { cursor } = progress
    const { documents, next } = await catalog.shardsOf(own).scan(cursor.scan, loadLengthMax)
    const latest = await nextVersion(context)
    const isLoaded = (version: number) => version > cursor.since && version < latest
    const unseen = documents.filter(({ version, body }) => body !== '' && !isLoaded(version))
    await load(
      own,
      unseen.map(({ id }) => id),
    )
    // The switch should not come just before rows that an outage has delayed.
    if (!next && own.phase === 'filling') await retries.run(await catalog.read(0), own)
    return { ...progress, step: next ? 'sweep' : 'done', cursor: { ...cursor, scan: next } }
  }

  async function begin(input: string): Promise<TableProgress> {
    const cursor = { since: await nextVersion(context), indexedCount: 0, badCount: 0 }
    return { input, step: 'copy', count: 0, cursor }
  }

  return async (view, own, stored) => {
    const reset = lastResetOf(view, own)
    if (reset === undefined || isFilled(view, own)) return undefined
    // A pass is finished before the next begins, so frequent resets do not starve it.
    const isRunning =
      stored?.step !== 'done' && (stored as TableProgress)?.cursor?.since !== undefined
    if (!isRunning) return begin(reset)
    const progress = stored as TableProgress
    if (progress.step === 'copy') return copyPage(own, progress)
    const { indexedCount, badCount } = progress.cursor
    if (view.serving === own || indexedCount > 0 || badCount === 0) return sweepPage(own, progress)
    // A broken `load` must not replace a working generation with an empty one.
    node.observer.event('searchRebuildRefused', { index, generation: own.number, rows: badCount })
    await sleep(node.runtime.timers, emptyRebuildPauseMs, { signal: stopping, background: true })
    return begin(reset)
  }
}
