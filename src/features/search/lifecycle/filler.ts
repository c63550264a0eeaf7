/**
 * Fills the generation of this process page by page, and then makes it ready.
 *
 * The stored progress lets any process continue. One works and the others stand by, but that only saves work: a page may be
 * written twice, and progress that goes back is still true.
 */
import { notifier } from '../../../core/runtime/notifier.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { type Catalog, type View, writeViewAgeMaxMs } from './catalog.ts'
import { type IndexContext, startLoop } from './context.ts'
import { type Generation, registerId, toRecord } from './generations.ts'

/** Stored. */
export interface Progress<Cursor = unknown> {
  /** What this pass copies. When it changes, another pass is due. */
  readonly input: string
  /** `sweep` removes the documents that the input no longer has. After `refused`, too many are missing for the switch. */
  readonly step: 'copy' | 'sweep' | 'refused' | 'done'
  /** The documents or rows that have been read. */
  readonly count: number
  readonly cursor?: Cursor
  /** The process that is working on it. */
  readonly holder?: string | undefined
}

/** Does one page. @returns `undefined` if there is nothing to do. */
export type FillStep = (
  view: View,
  own: Generation,
  progress: Progress | undefined,
) => Promise<Progress | undefined>

/** Another process takes over when the progress has stood still for this long. */
const takeoverMs = 5_000

export const progressOf = (view: View, generation: Generation): Progress | undefined =>
  view.registers.get(registerId('fill', generation))?.value as Progress | undefined

/** @returns a function to call when the catalog has a new view that fits the definition. */
export function startFiller(context: IndexContext, catalog: Catalog, fill: FillStep): () => void {
  const { node, name: index, stopping } = context
  const { clock, timers, random } = node.runtime
  const wake = notifier(timers)
  /** This process's name in the stored progress. */
  let holder: string | undefined
  /** The last version of the progress, and when this process first saw it. */
  let seen = { version: 0, atMs: 0 }

  function isHeldByAnother(view: View, own: Generation): boolean {
    const { version = 0 } = view.registers.get(registerId('fill', own)) ?? {}
    if (seen.version !== version) seen = { version, atMs: clock.monotonicMs() }
    const stored = progressOf(view, own)?.holder
    return stored !== undefined && stored !== holder && clock.monotonicMs() - seen.atMs < takeoverMs
  }

  async function save(own: Generation, progress: Progress): Promise<void> {
    holder ??= random.id('search-filler')
    const isOver = progress.step === 'done' || progress.step === 'refused' || stopping.aborted
    const held = { ...progress, holder: isOver ? undefined : holder }
    await catalog.registers.replace(registerId('fill', own), held)
  }

  /** Waits until every write reaches the new generation, or has ended and will be found in the old one. */
  async function begin(own: Generation): Promise<void> {
    // The first write of its record may have reached only some engines.
    await catalog.registers.write(toRecord(own))
    await sleep(timers, 1.1 * writeViewAgeMaxMs, { signal: stopping, background: true })
    const view = await catalog.read(0)
    if (progressOf(view, own) !== undefined) return
    // A first generation that was created at the same time has no record yet.
    for (const generation of view.live) await catalog.registers.write(toRecord(generation))
    await save(own, { input: '', step: 'copy', count: 0 })
    if (view.live.length > 1)
      node.observer.event('searchRebuildStarted', { index, generation: own.number })
  }

  /** @returns whether it has stored something. */
  async function advance(view: View, own: Generation): Promise<boolean> {
    const progress = progressOf(view, own)
    if (own.phase === 'filling' && progress === undefined) await begin(own)
    else if (own.phase === 'filling' && progress?.step === 'done') {
      await catalog.setPhase(own, 'ready')
      node.observer.event('searchRebuilt', {
        index,
        generation: own.number,
        documents: progress.count,
      })
    } else {
      const next = await fill(view, own, progress)
      if (next === undefined) return false
      await save(own, next)
    }
    return true
  }

  /** A step has stored something, or has failed and may have, so the next one reads the catalog again. */
  let isViewOutdated = false
  let hasView = false
  // Each run returns the pause before the next one. `Infinity` waits for the next view.
  startLoop(context, { task: 'the fill', wake, isLongRunning: true }, async () => {
    if (!hasView) return Number.POSITIVE_INFINITY
    const view = isViewOutdated ? await catalog.read(0) : catalog.latest
    isViewOutdated = false
    if (view?.own === undefined || isHeldByAnother(view, view.own)) return Number.POSITIVE_INFINITY
    isViewOutdated = true
    if (await advance(view, view.own)) return 0
    isViewOutdated = false
    return Number.POSITIVE_INFINITY
  })
  return () => {
    hasView = true
    wake.notify()
  }
}
